//! Reads many pages as of one log index.

use std::pin::pin;
use std::time::Duration;

use client::Admin;
use client::wire::{Code, Consistency, ReadView};
use environment::{Environment, timeout};

use crate::cli::connection::{explain, reason};
use crate::cli::exit::Exit;
use crate::cli::output;

/// The node closes an idle view automatically, so the command does not wait long for that.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(2);

/// Runs `read` with a view of an application, and with a client that uses it. If the node cannot open a view, this warns and runs
/// `read` with the error's code.
pub(crate) async fn consistently<T, F: Future<Output = anyhow::Result<T>>>(
    admin: &Admin,
    application: &str,
    consistency: Consistency,
    environment: &Environment,
    read: impl FnOnce(Admin, Result<ReadView, Code>) -> F,
) -> anyhow::Result<T> {
    let (result, cause) = with_view(admin, application, consistency, environment, read).await?;
    if let Some(cause) = cause {
        output::progress(format!(
            "warning: the rows may reflect different log indexes: {}",
            output::one_line(&cause)
        ));
    }
    Ok(result)
}

/// Like [`consistently`], but returns the reason why there was no view instead of printing it.
pub(crate) async fn with_view<T, F: Future<Output = anyhow::Result<T>>>(
    admin: &Admin,
    application: &str,
    consistency: Consistency,
    environment: &Environment,
    read: impl FnOnce(Admin, Result<ReadView, Code>) -> F,
) -> anyhow::Result<(T, Option<String>)> {
    let view = match admin.open_view(application, consistency).await {
        Ok(view) => view,
        Err(error) => {
            let cause = if error.code() == Code::NotFound {
                "the node runs an earlier release".to_owned()
            } else {
                reason(&error)
            };
            let code = error.code();
            let error = explain(error);
            if error.exit == Exit::Unreachable {
                return Err(error.into());
            }
            return Ok((read(admin.clone(), Err(code)).await?, Some(cause)));
        }
    };
    let result = read(admin.clone().in_view(&view), Ok(view.clone())).await;
    timeout(environment, CLOSE_TIME_MAX, pin!(admin.close_view(application, &view)))
        .await
        .ok();
    result
        .map(|it| (it, None))
        .map_err(|error| match error.downcast::<client::Error>() {
            Ok(error) if matches!(error.code(), Code::Unavailable | Code::OutcomeUnknown | Code::Timeout) => {
                let mut error = explain(error);
                error.what = format!("the result is incomplete: {}", error.what);
                error.into()
            }
            Ok(error) => error.into(),
            Err(error) => error,
        })
}
