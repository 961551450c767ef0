//! The schedule of a class.

use replab_ui::class::Schedule;

#[test]
fn class_time_is_divided_among_lessons() {
    let lessons: Vec<(String, u64)> = [("01", 5), ("07", 10), ("mine.toml", 5)]
        .map(|(name, n)| (name.into(), n))
        .into();
    let planned = |length| {
        Schedule::for_lessons(&lessons, length)
            .iter()
            .map(|s| (s.from_min, s.to_min))
            .collect::<Vec<_>>()
    };
    assert_eq!(planned(None), [(0, 5), (5, 15), (15, 20)]);
    assert_eq!(planned(Some(90)), [(0, 22), (22, 67), (67, 90)]);
    let schedules = Schedule::for_lessons(&lessons, None);
    let next: Vec<_> = schedules.iter().map(|schedule| schedule.next.as_deref()).collect();
    assert_eq!(next, [Some("07"), Some("mine.toml"), None]);
}

#[test]
fn class_clock_continues_across_labs_and_reports_delay() {
    let minute = 60_000_000;
    let lessons = [("01".to_owned(), 5), ("07".to_owned(), 10)];
    let second = Schedule {
        before_us: 7 * minute,
        ..Schedule::for_lessons(&lessons, None).remove(1)
    };
    assert_eq!(
        second.describe_time_vs_plan(3 * minute),
        "lesson 2 of 2 · minute 10, planned 5 to 15"
    );
    assert_eq!(
        second.describe_time_vs_plan(11 * minute),
        "lesson 2 of 2 · minute 18, planned 5 to 15 · 3 min late"
    );
}
