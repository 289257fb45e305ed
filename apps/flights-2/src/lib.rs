//! Version 2 of the flights example. It doubles the threshold for late flights, and also counts flights by route,
//! starting at the switch to this version. The `airports` table keeps its shape.

use sdk::{Application, Command, Context, Refusal, Reply};
use serde::{Deserialize, Serialize};

/// A flight is late if its delay exceeds this number of minutes.
const LATE_MINUTES: i64 = 30;
/// The maximum length of an airport code, in bytes.
const CODE_BYTES_MAX: usize = 16;

/// The application.
pub struct Flights;
sdk::export!(Flights);

/// Payload of the command `flight`: one record of the data set. Its distance is ignored.
#[derive(Deserialize)]
struct Flight {
    date: String,
    /// The delay in minutes, which is negative for an early flight.
    delay: i64,
    origin: String,
    destination: String,
}

/// A document of the table `airports`, keyed by the code of the departure airport, or of the table `routes`, keyed by
/// `ORIGIN-DESTINATION`.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delays {
    /// The number of flights.
    pub flights: u64,
    /// The sum of their delays, including the negative delays of early flights.
    pub delay_minutes: i64,
}

/// Event on stream `flights.late`, keyed by the origin.
#[derive(Serialize)]
struct Late<'a> {
    date: &'a str,
    origin: &'a str,
    destination: &'a str,
    delay: i64,
}

impl Application for Flights {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        match command.name {
            "flight" => flight(context, &command.json()?),
            _ => Err(command.unknown()),
        }
    }
}

/// Counts a flight, and replies with the updated document of its origin.
fn flight(context: &mut Context<'_>, flight: &Flight) -> Result<Reply, Refusal> {
    for code in [&flight.origin, &flight.destination] {
        if code.is_empty() || code.len() > CODE_BYTES_MAX {
            let reason = format!("an airport's code has 1 to {CODE_BYTES_MAX} bytes");
            return Err(Refusal::coded("bad_airport", reason));
        }
    }
    let airport = count(context, "airports", &flight.origin, flight.delay)?;
    let route = format!("{}-{}", flight.origin, flight.destination);
    count(context, "routes", &route, flight.delay)?;
    if flight.delay > LATE_MINUTES {
        let late = Late {
            date: &flight.date,
            origin: &flight.origin,
            destination: &flight.destination,
            delay: flight.delay,
        };
        context.emit("flights.late", &flight.origin, &late)?;
    }
    Reply::json(&airport)
}

fn count(context: &mut Context<'_>, table: &str, key: &str, delay: i64) -> Result<Delays, Refusal> {
    let mut table = context.table::<Delays>(table);
    let mut delays = table.get(key)?.unwrap_or_default();
    delays.flights += 1;
    delays.delay_minutes = delays
        .delay_minutes
        .checked_add(delay)
        .ok_or_else(|| Refusal::coded("bad_delay", "the sum of delays would be too large to be held"))?;
    table.put(key, &delays)?;
    Ok(delays)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sdk::testing::MemoryHost;
    use serde_json::{Value, json};

    fn line(origin: &str, destination: &str, delay: i64) -> Value {
        json!({"date": "2001/01/01 00:47", "delay": delay, "distance": 1750, "origin": origin, "destination": destination})
    }

    #[test]
    fn flights_are_counted_by_origin_and_route() {
        let mut host = MemoryHost::new(&["airports", "routes"], &["flights.late"]);
        for (destination, delay) in [("SFO", 66), ("OAK", -5), ("SFO", 30), ("SFO", 31)] {
            host.apply(&Flights, "flight", &line("LAS", destination, delay))
                .expect("applied");
        }
        let airports = host.rows("airports");
        assert_eq!(
            airports,
            [("LAS".into(), r#"{"flights":4,"delay_minutes":122}"#.into())]
        );
        assert_eq!(
            host.rows("routes"),
            [
                ("LAS-OAK".into(), r#"{"flights":1,"delay_minutes":-5}"#.into()),
                ("LAS-SFO".into(), r#"{"flights":3,"delay_minutes":127}"#.into()),
            ]
        );
        let events: Vec<_> = host
            .events()
            .iter()
            .map(|event| String::from_utf8_lossy(&event.value))
            .collect();
        assert_eq!(
            events,
            [
                r#"{"date":"2001/01/01 00:47","origin":"LAS","destination":"SFO","delay":66}"#,
                r#"{"date":"2001/01/01 00:47","origin":"LAS","destination":"SFO","delay":31}"#,
            ]
        );
    }

    #[test]
    fn invalid_flight_is_refused() {
        let mut host = MemoryHost::new(&["airports", "routes"], &["flights.late"]);
        let mut code = |payload: Value| {
            let refusal = host.apply(&Flights, "flight", &payload);
            refusal.expect_err("a refusal")["code"].clone()
        };
        assert_eq!(code(json!({"date": "2001/01/01 00:47"})), "malformed");
        assert_eq!(code(line("", "SFO", 1)), "bad_airport");
        assert_eq!(code(line("DTW", &"S".repeat(17), 1)), "bad_airport");
        assert!(host.rows("airports").is_empty());
    }

    #[test]
    fn delay_overflow_is_refused() {
        let mut host = MemoryHost::new(&["airports", "routes"], &["flights.late"]);
        host.apply(&Flights, "flight", &line("DTW", "SFO", i64::MAX))
            .expect("applied");
        let refusal = host.apply(&Flights, "flight", &line("DTW", "SFO", 1));
        assert_eq!(refusal.expect_err("a refusal")["code"], "bad_delay");
    }
}
