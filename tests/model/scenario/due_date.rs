//! Due dates, as teachers write them.

use replab_scenario::course::DueDate;

#[test]
fn offsets_and_zones_give_the_same_moment() {
    for text in [
        "2027-01-15 18:00+01:00",
        " 2027-01-15 12:00 -05:00",
        "2027-01-15T17:00:00Z",
        "2027-01-15 17:00 UTC",
        "2027-01-15T17:00 utc",
        "2027-01-15 9:00 -08:00",
        "2027-01-15 24:00 UTC+7",
        "2027-01-15 18:00 UTC+01:00",
        "2027-1-15 12:00 PM -05:00",
        "15.01.2027, 22:30 GMT+5:30",
        "January 15, 2027 at 5pm UTC",
        "Fri 15 Jan 2027, 17:00 UTC",
        "2027-01-15T24:00+07:00",
        "2027-01-15 6:00\u{202f}PM (UTC + 1)",
        "20270115T170000 UTC",
        "2027-01-15 17 UTC",
        "2027-01-15 17:00 GMT",
        "2027-01-15 5:00 p.m. UTC",
        "Friday, 15 January 2027, 17:00 UTC",
        "Fri, Jan 15, 2027 9 A.M. -08",
        "Fri 15 Jan 2027, 18:00 CET",
        "2027-01-15 12:00 est",
    ] {
        let due: DueDate = text.parse().unwrap();
        assert_eq!(due.timestamp().to_string(), "2027-01-15T17:00:00Z", "{text}");
        let as_printed: DueDate = due.to_string().parse().unwrap();
        assert_eq!(as_printed.timestamp(), due.timestamp(), "{text}");
    }
}

#[test]
fn nothing_is_guessed_and_the_error_names_the_wrong_part() {
    for (text, part) in [
        ("", "the day"),
        ("Friday", "the day"),
        ("2027-02-30 18:00 UTC", "the day"),
        ("01/02/2027 18:00 UTC", "the day"),
        ("01/02/27 18:00 UTC", "the day"),
        ("2027-01-15", "time of day"),
        ("2027-01-15 UTC", "time of day"),
        ("2027-01-15 11:59 PM Eastern Time", "time zone `Eastern Time`"),
        ("Mon 15 Jan 2027 17:00 UTC", "the day"),
        ("2027-01-15 25:00 UTC", "25:00"),
        ("2027-01-15 18:00", "time zone"),
        ("2027-01-15 06:00 PM", "time zone"),
        ("2027-07-15 18:00 EST", "EST"),
        ("2027-01-15 18:00 CEST", "CEST"),
        ("2027-01-15 18:00 CST", "CST"),
        ("2027-01-15 18:00 Europe/Berln", "Berln"),
        ("2027-01-15 18:00+01:00 UTC", "offset"),
    ] {
        let why = text.parse::<DueDate>().unwrap_err();
        assert!(why.contains(part), "{text}: {why}");
    }
}
