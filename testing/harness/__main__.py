"""Runs unittest with a deadline for each test, and prints each test's duration. It accepts unittest's arguments."""

import faulthandler
import os
import signal
import sys
import time
import unittest
from typing import Any

DEADLINE_SECONDS = float(os.environ.get("TEST_DEADLINE_SECONDS", 300))
# The time for cleanup after a missed deadline.
GRACE_SECONDS = 30


def expire(*_: object) -> None:
    raise AssertionError(f"the test exceeded its deadline of {DEADLINE_SECONDS:g} s")


def restart_deadline() -> None:
    signal.setitimer(signal.ITIMER_REAL, DEADLINE_SECONDS)
    # The signal's handler cannot interrupt native code. Nodes stop when this process exits, because their input ends.
    faulthandler.dump_traceback_later(DEADLINE_SECONDS + GRACE_SECONDS, exit=True)


class TimedResult(unittest.TextTestResult):
    def startTest(self, test: unittest.TestCase) -> None:
        restart_deadline()
        self._start, self._start_cpu = time.monotonic(), sum(os.times()[:4])
        super().startTest(test)

    def stopTest(self, test: unittest.TestCase) -> None:
        super().stopTest(test)
        # The CPU time includes the child processes that have ended.
        elapsed, cpu = time.monotonic() - self._start, sum(os.times()[:4]) - self._start_cpu
        print(f"  {elapsed:.1f} s elapsed, {cpu:.1f} s CPU: {test.id()}", file=sys.stderr)
        # Class fixtures run between tests.
        restart_deadline()


class TimedRunner(unittest.TextTestRunner):
    resultclass: Any = TimedResult


def main() -> None:
    signal.signal(signal.SIGALRM, expire)
    restart_deadline()
    result = unittest.main(module=None, testRunner=TimedRunner, verbosity=2, exit=False).result
    if not result.wasSuccessful():
        sys.exit(1)
    if result.skipped and os.environ.get("CI") == "true":
        sys.exit("a test was skipped, which CI=true forbids")
    if not result.testsRun and not result.skipped:
        sys.exit("no test was selected")


if __name__ == "__main__":
    main()
