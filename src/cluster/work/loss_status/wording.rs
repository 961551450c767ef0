//! A loss in words.

use replab_data::text::{count_with_noun, joined, singular_or_plural};

use super::{ChangeLoss, ClientLoss, Doubt, Loss, LostWork, PairLoss};
use crate::work::loss_estimate::LossEstimate;

impl Doubt {
    /// A clause that can follow "because".
    pub fn describe(&self) -> String {
        match self {
            Self::SecondPrimary(name) => format!("{name} is a primary too, and may still acknowledge writes"),
            Self::WalUnread => "the lab couldn't read all of the old primary's WAL".to_owned(),
            Self::UnloggedTables(tables) => format!("these unlogged tables are empty now: {}", tables.join(", ")),
            Self::UnflushedCommits => {
                "a commit with synchronous_commit = off may never have reached the WAL".to_owned()
            }
            Self::Unverified => "only `verify` can tell whether the clients' last writes were acknowledged".to_owned(),
            Self::NotCompared => "their rows haven't been compared since the fault".to_owned(),
            Self::NotSubscribed => "two primaries no longer exchange their writes".to_owned(),
            Self::CannotCompare(why) => format!("their rows can't be compared: {why}"),
        }
    }
}

impl ChangeLoss {
    /// A clause with all that is known.
    pub(crate) fn describe(&self) -> String {
        let [long, _] = self.brief_forms();
        match self {
            Self::Unknown(doubt) => format!("it is unknown whether anything was lost, because {}", doubt.describe()),
            Self::Counting | Self::Nothing(_) | Self::Lost(_) => long,
        }
    }

    /// A long and a short form for the state line.
    pub fn brief_forms(&self) -> [String; 2] {
        let forms = match self {
            Self::Counting => ["counting what was lost", "counting losses"],
            Self::Unknown(Doubt::Unverified) => ["lost writes aren't counted yet", "losses not counted"],
            Self::Unknown(_) => ["the loss is unknown", "loss unknown"],
            Self::Nothing(_) => ["nothing was lost", "nothing lost"],
            Self::Lost(work) => return work.brief_forms(),
        };
        forms.map(str::to_owned)
    }
}

impl LostWork {
    /// The writes of the lab's clients and everybody else's transactions, in a long and a short form.
    pub fn brief_forms(&self) -> [String; 2] {
        let (about, writes) = match self.writes {
            ClientLoss::Counted(writes) | ClientLoss::CountedWithEarlier(writes) => ("", writes),
            ClientLoss::Estimated(LossEstimate::About(writes)) => ("about ", writes),
            ClientLoss::Estimated(LossEstimate::AtLeast(writes)) => ("at least ", writes),
            ClientLoss::Estimated(_) => ("", 0),
        };
        let long_writes = format!("{about}{}", count_with_noun(writes, "acknowledged write"));
        let short_writes = format!("{about}{}", count_with_noun(writes, "write"));

        let Some(count) = self.found_transactions() else {
            let are = singular_or_plural(writes, "is", "are");
            let [long, short] = if self.transactions.as_ref().is_some_and(|count| !count.is_exact) {
                [", but other commits are unknown", ", others unknown"]
            } else if matches!(self.writes, ClientLoss::CountedWithEarlier(_)) {
                [", now or earlier"; 2]
            } else {
                [""; 2]
            };
            return [
                format!("{long_writes} {are} lost{long}"),
                format!("{short_writes} lost{short}"),
            ];
        };

        let least = if count.is_exact { "" } else { "at least " };
        let with_noun = |noun: &str| format!("{least}{}", count_with_noun(count.transactions, noun));
        if writes > 0 {
            return [
                format!("{long_writes} and {} are lost", with_noun("other transaction")),
                format!("{short_writes}, {} lost", with_noun("transaction")),
            ];
        }

        let are = singular_or_plural(count.transactions, "is", "are");
        [
            format!("{} {are} lost", with_noun("committed transaction")),
            format!("{} lost", with_noun("transaction")),
        ]
    }
}

impl PairLoss {
    /// Equal copies may have come from overwriting a row, so this never says that nothing was lost.
    pub(crate) fn describe(&self) -> String {
        match self {
            Loss::Counting => "the lab is comparing their rows".to_owned(),
            Loss::Unknown(doubt) => doubt.describe(),
            Loss::Nothing(_) => "your tables had the same rows at the last comparison".to_owned(),
            Loss::Lost(found) => {
                let rows = count_with_noun(found.rows, "row");
                let differ = singular_or_plural(found.rows, "differs", "differ");
                match joined(&found.tables, ", ").as_str() {
                    "" => format!("{rows} {differ}"),
                    tables => format!("{rows} {differ} in {tables}"),
                }
            }
        }
    }
}
