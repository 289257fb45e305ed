//! Tests of table feeds.

use super::*;

impl Run {
    pub(super) fn switch_feed(&mut self, table: &str, on: bool) -> Decision {
        self.control(Body::SwitchFeed(SwitchFeed {
            application: "notes".into(),
            table: table.into(),
            on,
        }))
    }

    /// Returns every change in the feed: the row's key, and the command with the new document.
    pub(super) fn changes(&self) -> Vec<(String, String)> {
        let feed = feed_of("notes", "notes");
        let events = self.rows.events.iter().filter(|(stream, _)| *stream == feed);
        let change = |(_, event): &(String, Event)| {
            let change = RowChange::from_bytes(&event.value).unwrap();
            let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
            let document = change.document.as_ref().map_or("gone".to_owned(), text);
            (
                event.key.as_ref().map(text).unwrap_or_default(),
                format!("{} {document}", change.command),
            )
        };
        events.map(change).collect()
    }
}

#[test]
fn enabled_feed_records_every_change() {
    let mut run = Run::at(Level(2));
    run.switched(1, 1, &[]);
    run.outcome("put", "a one");
    assert!(matches!(run.switch_feed("notes", true), Decision::Done { .. }));
    let since = run.machine.catalog().feed("notes", "notes").unwrap().since;
    assert_eq!(since, run.machine.applied());
    run.outcome("put", "a two");
    run.outcome("trap", "a three");
    run.outcome("put", "a gone");
    run.outcome("put", "a gone");
    // Enabling the feed again has no effect.
    run.switch_feed("notes", true);
    assert_eq!(run.machine.catalog().feed("notes", "notes").unwrap().since, since);
    let message = |key: &str, what: &str| (key.to_owned(), what.to_owned());
    assert_eq!(run.changes(), [message("a", "put two"), message("a", "put gone")]);
    let catalog = run.machine.catalog();
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));

    run.switch_feed("notes", false);
    run.outcome("put", "b one");
    assert_eq!(run.changes().len(), 2);
    let feed = feed_of("notes", "notes");
    assert_eq!(
        run.machine.stream_starts()[&feed],
        run.machine.streams()[&feed],
        "the feed is trimmed"
    );
    assert!(matches!(
        run.switch_feed("books", true),
        Decision::Refused {
            code: "unknown_table",
            ..
        }
    ));
}
