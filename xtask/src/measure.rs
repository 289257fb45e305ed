//! Runs a process, and measures its elapsed and CPU time.

use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

/// The result of a process.
pub struct Measurement {
    pub status: ExitStatus,
    pub timed_out: bool,
    pub elapsed: Duration,
    /// User and system time of the process, and of the descendants that it waited for.
    pub cpu: Duration,
}

impl Measurement {
    /// Returns the elapsed and the CPU seconds, separated by a tab.
    pub fn columns(&self) -> String {
        format!("{:.2}\t{:.2}", self.elapsed.as_secs_f64(), self.cpu.as_secs_f64())
    }
}

/// Runs `command` to its end. If `deadline` expires first, kills the process and the rest of its process group.
#[expect(clippy::disallowed_methods, reason = "xtask is not simulated")]
pub fn run(command: &mut Command, deadline: Option<Duration>) -> io::Result<Measurement> {
    if deadline.is_some() {
        isolate(command);
    }
    let start = Instant::now();
    let pid = command.spawn()?.id().cast_signed();
    let (running, ended) = mpsc::channel::<()>();
    let watchdog = std::thread::spawn(move || {
        let timed_out = deadline.is_some_and(|deadline| ended.recv_timeout(deadline) == Err(RecvTimeoutError::Timeout));
        if timed_out {
            // SAFETY: the call accesses no memory.
            unsafe { libc::killpg(pid, libc::SIGKILL) };
        }
        timed_out
    });
    let (status, cpu) = wait(pid)?;
    drop(running);
    Ok(Measurement {
        status,
        timed_out: watchdog.join().unwrap_or(false),
        elapsed: start.elapsed(),
        cpu,
    })
}

/// Gives the process a separate group. Ctrl-C does not reach that group, so on Linux the process ends with its parent.
fn isolate(command: &mut Command) {
    command.process_group(0);
    #[cfg(target_os = "linux")]
    // SAFETY: the closure makes one system call, and does not allocate.
    unsafe {
        command.pre_exec(|| {
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong);
            Ok(())
        });
    }
}

fn wait(pid: libc::pid_t) -> io::Result<(ExitStatus, Duration)> {
    let mut status = 0;
    // SAFETY: the struct consists of integers.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: both pointers are valid for writes.
    while unsafe { libc::wait4(pid, &raw mut status, 0, &raw mut usage) } < 0 {
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
    let duration = |time: libc::timeval| Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1000);
    Ok((
        ExitStatus::from_raw(status),
        duration(usage.ru_utime) + duration(usage.ru_stime),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_code_is_reported() {
        let ended = run(
            Command::new("sh").args(["-c", "exit 3"]),
            Some(Duration::from_secs(600)),
        )
        .unwrap();
        assert_eq!((ended.status.code(), ended.timed_out), (Some(3), false));
    }

    #[test]
    fn deadline_kills_the_process_group() {
        let (reader, writer) = io::pipe().unwrap();
        let ended = run(
            Command::new("sh")
                .args(["-c", "(sleep 100; echo survived) & wait"])
                .stdout(writer),
            Some(Duration::from_millis(200)),
        )
        .unwrap();
        assert!(ended.timed_out && !ended.status.success());
        assert_eq!(io::read_to_string(reader).unwrap(), "");
    }
}
