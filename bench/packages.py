"""Measures the latency that the Go and Node.js packages add to an HTTP request, with three nodes and one agent."""

from tests.e2e.agent.packages import GO, NODEJS, AgentCase


def main():
    AgentCase.setUpClass()
    try:
        print(AgentCase.run_in(GO, "go", "test", "-run=^$", "-bench=.", "-benchtime=5000x", "-count=3", "."))
        print(AgentCase.run_in(NODEJS, "node", "test/benchmark.js"))
    finally:
        AgentCase.doClassCleanups()


if __name__ == "__main__":
    main()
