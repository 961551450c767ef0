//! The row below the state line after a loss: where the writes still are, and what had been lost before.

use replab_cluster::work::loss_status::{ClientLoss, LostWork};
use replab_cluster::work::verdict::{Verdict, Verification};
use replab_control::diagnosis::situation::Failover;
use replab_data::NodeName;
use replab_data::failover::transactions::describe_tables;
use replab_data::text::{capitalize, joined, singular_or_plural};
use replab_data::work::write_ids::{WriteIds, count_ids, ids_intersection, ids_union};
use replab_lab::LabModel;

use crate::text::metrics;

/// The sentence in several forms, the longest first. With a `failover`, the loss is its own.
pub(super) fn sentences(model: LabModel, failover: Option<&Failover>, work: &LostWork) -> Vec<String> {
    let earlier = failover.and_then(describe_earlier_loss);
    let with_earlier = |text: String| match &earlier {
        Some(earlier) => vec![format!("{text} {earlier}").trim_start().to_owned(), earlier.clone()],
        None => vec![text],
    };

    if let Some(count) = work.found_transactions() {
        let rows = metrics::plural(count.rows() as usize, "changed row");
        let mut forms = with_earlier(format!("{}. V lists them.", describe_tables(&count.tables)));
        forms.truncate(1);
        forms.push(format!("They have {rows}. V lists them."));
        return forms;
    }

    let verification = match (work.writes, model.current_verification()) {
        (ClientLoss::Estimated(_), _) => {
            return with_earlier("This is an estimate, until the writes are counted.".to_owned());
        }
        (ClientLoss::Counted(_) | ClientLoss::CountedWithEarlier(_), Some(verification)) => verification,
        (ClientLoss::Counted(_) | ClientLoss::CountedWithEarlier(_), None) => return Vec::from_iter(earlier),
    };

    let counted = failover
        .and(model.last_promotion())
        .and_then(|change| change.counted.as_ref());
    let lost_ids = counted.map_or(verification.lost_ids.clone(), |counted| {
        ids_union(&counted.writes, &counted.perhaps_earlier)
    });
    let whereabouts = describe_whereabouts(model, verification, &lost_ids);

    // The reason why the settings allowed a loss is about all lost writes, and so perhaps about the earlier ones.
    if earlier.is_some() && verification.verdict == Verdict::Sound {
        return with_earlier(whereabouts.trim_end().to_owned());
    }
    vec![format!("{whereabouts}{}.", verification.describe_guarantee())]
}

/// Which servers have or may have these lost writes. Unless it is empty, it ends with a space.
fn describe_whereabouts(model: LabModel, verification: &Verification, lost: &WriteIds) -> String {
    let holds_some = |(_, held): &(&NodeName, &WriteIds)| !ids_intersection(held, lost).is_empty();
    let holders = joined(
        verification.held.iter().filter(holds_some).map(|(name, _)| name),
        " and ",
    );
    let may_have_some = |name: &&NodeName| model.node(name).is_none_or(|node| model.may_have_any(node, lost));
    let unread = joined(verification.unread.iter().filter(may_have_some), " and ");

    let stranded = count_ids(&ids_intersection(&verification.stranded_ids, lost));
    let are = singular_or_plural(stranded, "is", "are");
    let stranded = metrics::format_count(stranded);
    match (holders.is_empty(), unread.is_empty()) {
        (true, true) => String::new(),
        (true, false) => format!("{unread} may still have them. "),
        (false, true) => format!("{stranded} of them {are} still on {holders}. "),
        (false, false) => format!("{stranded} {are} still on {holders}, and {unread} may have more. "),
    }
}

pub(super) fn describe_earlier_loss(failover: &Failover) -> Option<String> {
    let Some(loss) = failover.earlier_loss else {
        let lost = failover.earlier_transactions;
        let transactions = metrics::plural(lost as usize, "committed transaction");
        return (lost > 0).then(|| {
            format!(
                "{transactions} {} lost earlier.",
                singular_or_plural(lost, "was", "were")
            )
        });
    };
    let about = if loss.is_counted { "" } else { "about " };
    let writes = metrics::plural(loss.writes as usize, "acknowledged write");
    let were = singular_or_plural(loss.writes, "was", "were");
    let time = loss
        .at
        .map_or(String::new(), |at| format!(", at {}", at.format_elapsed()));
    Some(capitalize(&format!("{about}{writes} {were} lost earlier{time}.")))
}
