//! Labels on everything that a lab creates. Resources without a lab label are never touched.

use std::collections::HashMap;

use replab_data::NodeName;

use crate::{Owner, owner};

pub(super) use crate::owner::label::LAB;

pub(super) const NODE: &str = "replab.node";
/// The hash of a template image, or the tag of a relay image.
pub(super) const TEMPLATE: &str = "replab.template";
/// The owner, as JSON, of a container that builds a template. Blank in the resulting image, because containers inherit
/// their image's labels.
pub(super) const MAKER: &str = "replab.maker";

pub(super) type Labels = HashMap<String, String>;

pub(super) fn lab_labels(owner: &Owner) -> Labels {
    owner::to_labels(owner).into_iter().collect()
}

pub(super) fn node_labels(owner: &Owner, node: &NodeName) -> Labels {
    let mut labels = lab_labels(owner);
    labels.insert(NODE.to_owned(), node.to_string());
    // Overrides the image's label: a node doesn't belong to the lab that built its image.
    labels.insert(MAKER.to_owned(), String::new());
    labels
}

pub(super) fn creator_labels(owner: &Owner) -> Labels {
    HashMap::from([(
        MAKER.to_owned(),
        serde_json::to_string(owner).expect("an owner is plain data"),
    )])
}

pub(super) fn owner_of(labels: &Labels) -> Option<Owner> {
    if let Some(json) = labels.get(MAKER).filter(|json| !json.is_empty()) {
        return serde_json::from_str(json).ok();
    }
    owner::from_labels(|key| non_empty_value(labels, key))
}

pub(super) fn non_empty_value<'a>(labels: &'a Labels, key: &str) -> Option<&'a str> {
    labels.get(key).map(String::as_str).filter(|value| !value.is_empty())
}

pub(super) fn has_replab_label(labels: &Labels) -> bool {
    non_empty_value(labels, LAB).is_some() || non_empty_value(labels, MAKER).is_some()
}

/// An engine's filter for this label, or for this label and value (`key=value`).
pub(super) fn label_filter(label: &str) -> HashMap<String, Vec<String>> {
    HashMap::from([("label".to_owned(), vec![label.to_owned()])])
}

/// The label and value of a lab, for [`label_filter`].
pub(super) fn lab_label_selector(lab_id: &str) -> String {
    format!("{LAB}={lab_id}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_owner() -> Owner {
        let lab = "0011aabb".into();
        let boot_id = "boot".into();
        let pid_ns = "pid:[1]".into();
        Owner {
            lab,
            pid: 7,
            pid_start: 99,
            boot_id,
            pid_ns,
            machine: "m".into(),
            uid: 1000,
        }
    }

    #[test]
    fn owner_round_trips_through_labels() {
        assert_eq!(owner_of(&lab_labels(&sample_owner())), Some(sample_owner()));
        assert_eq!(owner_of(&creator_labels(&sample_owner())), Some(sample_owner()));
    }

    #[test]
    fn blank_labels_do_not_imply_ownership() {
        let blank = HashMap::from([(MAKER.to_owned(), String::new()), (LAB.to_owned(), String::new())]);
        assert!(!has_replab_label(&blank) && owner_of(&blank).is_none());
        assert!(has_replab_label(&lab_labels(&sample_owner())));
    }
}
