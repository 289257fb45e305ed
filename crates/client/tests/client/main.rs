//! Tests of the client against scripted servers on real sockets.

mod batch;
mod connecting;
mod fake;
mod fake_http;
mod garbage;
mod http;
mod leader;
mod outcome;
mod proxy;
mod reads;
mod refused;
mod session;
