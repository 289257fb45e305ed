//! Tests of the client against scripted servers on real sockets.

mod batch;
mod fake;
mod fake_http;
mod garbage;
mod http;
mod leader;
mod outcome;
mod reads;
mod refused;
mod session;
