"""Routine operations of a database administrator or an orchestrator. Like a fault, an operation is a context manager.
The old server or container is stopped during the block, and its replacement starts afterwards."""

import contextlib
import functools
import signal


class Operations:
    def __init__(self, deployment, timeline, faults):
        self.deployment, self.timeline, self.faults = deployment, timeline, faults
        # The point IDs of the pods whose processes have all exited, and whose state no successor has. Only their
        # exposures may be attested. The value is the start time of the deploy, or None if the pod was killed.
        self.deleted_pods = {}

    def list_all(self):
        """Maps the name of each operation to its function and the enforcement points whose sessions it affects."""
        deployment, partial = self.deployment, functools.partial
        local_proxy = deployment.local_proxy
        operations = {
            "switchover": (self.switch_over, [deployment.proxy]),
            "replica restart": (self.restart_replica, [local_proxy]),
        }
        for name, function, point in (
            ("recreated proxy", self.recreate_container, local_proxy),
            ("recreated sibling proxy", self.recreate_container, deployment.sibling_proxy),
            ("recreated gateway", self.recreate_container, deployment.container_gateway),
            ("Node.js deploy", partial(self.replace_pod, signal.SIGTERM), deployment.nodejs),
            ("lost sidecar", partial(self.replace_pod, signal.SIGKILL), deployment.nodejs),
            ("check-only deploy", partial(self.replace_pod, signal.SIGTERM), deployment.check_only),
            ("lost check-only sidecar", partial(self.replace_pod, signal.SIGKILL), deployment.check_only),
        ):
            operations[name] = partial(function, point), [point]
        return operations

    @contextlib.contextmanager
    def switch_over(self):
        database = self.deployment.database
        with database.lock, self.timeline.span("fault", "switchover"):
            database.promote_standby()
            yield
            database.start_standby()

    @contextlib.contextmanager
    def restart_replica(self):
        """Restarts both read-only servers."""
        database = self.deployment.database
        with database.lock, self.timeline.span("fault", "restart replica"):
            database.stop(database.replica)
            database.stop(database.standby)
            yield
            database.replica.start()
            database.start_standby()

    @contextlib.contextmanager
    def recreate_container(self, point):
        """Kills all processes of the container, and starts a container with another host name and the same volume."""
        with self.faults.controlling("recreate container", [point]):
            self.faults.terminate(point, signal.SIGKILL)
            yield
            point.program.number += 1
            point.start()

    @contextlib.contextmanager
    def replace_pod(self, number, point):
        """Sends the signal to the pod's application and then to its sidecar, and starts a pod without their state. The
        check-only sidecar's nginx keeps running, so its connections stay open."""
        is_deploy = number != signal.SIGKILL
        with self.faults.controlling("deploy" if is_deploy else "lose pod", [point]):
            start = self.timeline.now()
            if point.application:
                self.faults.oracles.check_exit(point.application.name, number, point.application.stop(number))
            self.faults.terminate(point, number)
            self.deleted_pods[f"{point.name}-{point.program.number}"] = start if is_deploy else None
            yield
            point.program.number += 1
            point.start()
            if point.application:
                with point.place.entered():
                    point.application.start()
