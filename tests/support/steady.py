"""Steady requests of a bystander, which is a second user whom the events of a test must not affect."""

import contextlib
import threading


@contextlib.contextmanager
def steady_requests(send, pause_s=0.1):
    """Calls `send` in a thread for the duration of the block, and once before and after it. Fails if any call raises an
    exception."""
    errors, is_done = [], threading.Event()

    def repeat():
        while not is_done.wait(pause_s):
            try:
                send()
            except Exception as error:
                errors.append(error)

    send()
    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        is_done.set()
        thread.join()
    assert not errors, f"{len(errors)} requests of the bystander failed, the first with {errors[0]!r}"
    send()
