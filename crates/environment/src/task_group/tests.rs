use std::future::pending;

use tokio::sync::oneshot;

use super::*;

const LIMIT: Duration = Duration::from_secs(60);

fn group() -> (TaskGroup, Environment) {
    let group = TaskGroup::new(crate::real::environment(), |_| ());
    let environment = group.environment();
    (group, environment)
}

#[tokio::test]
async fn cancelled_tasks_release_their_resources() {
    let (group, environment) = group();
    let resource = Arc::new(());
    for thread in [Thread::Shared, Thread::Dedicated] {
        let (start, started) = oneshot::channel();
        let held = resource.clone();
        let task = async move {
            start.send(TaskGroup::current().is_some()).unwrap();
            pending::<()>().await;
            drop(held);
        };
        environment.add_essential(thread, "waiting", Box::pin(task));
        assert!(started.await.unwrap());
    }
    assert!(TaskGroup::current().is_none());
    group.cancel();
    let (run, ran) = oneshot::channel();
    environment.spawn("late", async move { run.send(()).unwrap() });
    assert_eq!(group.join(LIMIT).await, Ok(()));
    assert_eq!((Arc::strong_count(&resource), group.failed()), (1, None));
    assert!(ran.await.is_err());
}

#[tokio::test]
async fn join_names_a_blocked_worker() {
    let (group, environment) = group();
    let (start, started) = oneshot::channel();
    let (unblock, blocked) = std::sync::mpsc::channel();
    environment.spawn_worker("blocked", async move {
        start.send(()).unwrap();
        blocked.recv().unwrap()
    });
    started.await.unwrap();
    let guard = Arc::new(());
    group.cancel();
    group.hold_until_idle(guard.clone());
    assert_eq!(group.join(Duration::ZERO).await, Err(vec!["blocked"]));
    assert_eq!(Arc::strong_count(&guard), 2);
    unblock.send(()).unwrap();
    assert_eq!(group.join(LIMIT).await, Ok(()));
    assert_eq!(Arc::strong_count(&guard), 1);
}

#[tokio::test]
async fn only_essential_panics_fail_the_group() {
    let (group, environment) = group();
    environment.spawn("connection", async { panic!("a test") });
    environment.spawn_essential("finished", async {});
    group.join(LIMIT).await.unwrap();
    assert_eq!(group.failed(), None);
    environment.spawn_essential_worker("writer", async { panic!("a test") });
    group.join(LIMIT).await.unwrap();
    assert_eq!(group.failed(), Some("writer"));
}

#[tokio::test]
async fn back_off_doubles_up_to_a_minute() {
    let (group, _) = group();
    let delays = [(); 8].map(|()| group.record_panic("timers").delay.as_secs());
    assert_eq!(delays, [1, 2, 4, 8, 16, 32, 60, 60]);
    assert_eq!(group.record_panic("calls").panics, 1);
}
