//! The random numbers of commands and queries.

use super::*;

/// Returns one predictable number, and two unpredictable ones if the cluster has them.
pub(super) fn draw(context: &mut dyn Context) -> Vec<u8> {
    let keyed = [(); 2].map(|()| context.get("/config", b"/random").unwrap().unwrap_or_default());
    [&context.random().to_le_bytes()[..], &keyed[0], &keyed[1]].concat()
}

fn with_secrets(secrets: &[u64]) -> Run {
    let mut run = Run::with_notes_at(LEVEL_MAX, &[]);
    run.notes.act = Some(|context| {
        let numbers = draw(context);
        context.emit("notes.log", None, &numbers)
    });
    for secret in secrets {
        run.control(Body::SetRandomSecret(RandomSecret::generate(|| *secret)));
    }
    run
}

fn command(run: &mut Run) -> Bytes {
    run.outcome("put", "a b");
    run.rows.events.pop().unwrap().1.value
}

#[test]
fn first_secret_keys_the_numbers() {
    let [one, same, other] = [[1, 1], [1, 2], [2, 2]].map(|secrets| command(&mut with_secrets(&secrets)));
    assert_eq!(one, same);
    assert_eq!(one[..8], other[..8]);
    assert_ne!(one[8..], other[8..]);
    assert_eq!(command(&mut with_secrets(&[])).len(), 8);
}

#[test]
fn queries_repeat_no_command() {
    let mut run = with_secrets(&[1]);
    let mut numbers = [command(&mut run), command(&mut run)].concat();
    let (query, notes) = (
        "draw".to_owned(),
        run.machine.catalog_mut().applications.get_mut("notes").unwrap(),
    );
    notes
        .versions
        .get_mut(&Version(1))
        .unwrap()
        .manifest
        .queries
        .push(query.clone());
    let read = Read::Query {
        application: "notes".into(),
        query,
        payload: "random".into(),
    };
    let Ok(ReadValue::Reply(reply)) = run
        .machine
        .read(&read, &run.rows, &mut run.notes, &mut Notes::default())
    else {
        panic!("the query failed")
    };
    numbers.extend(reply);
    assert_eq!(numbers.chunks(8).collect::<BTreeSet<_>>().len(), 9);
}
