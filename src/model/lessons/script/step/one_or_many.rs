//! Stores a list with a single condition as that condition alone, which is the form that released recordings have.

use serde::{Deserialize, Deserializer, Serialize as _, Serializer};

use crate::lessons::condition::Condition;

#[derive(Deserialize)]
#[serde(untagged)]
enum Stored {
    One(Option<Condition>),
    Many(Vec<Condition>),
}

pub(super) fn serialize<S: Serializer>(conditions: &[Condition], serializer: S) -> Result<S::Ok, S::Error> {
    match conditions {
        [one] => one.serialize(serializer),
        many => many.serialize(serializer),
    }
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Condition>, D::Error> {
    Ok(match Stored::deserialize(deserializer)? {
        Stored::One(one) => Vec::from_iter(one),
        Stored::Many(many) => many,
    })
}
