# The test suites, in the order of scripts/test --list. Each line declares one:
#
#   suite NAME RUNS-IN NEEDS DESCRIPTION [SCRIPT]
#
# A suite without SCRIPT consists of the Meson tests that have NAME among their suites. SCRIPT installs its own Debian packages. It exits
# with 0 for success, or prints "skipped: REASON" and exits with 77 if it lacks a program from outside Debian. If SCRIPT is a Python test file,
# pytest runs it. The suites "sim-sanitized" and "seeds" run tests of "sim" with other arguments. Each suite of --full needs a job in .ci/run.
#
# RUNS-IN is the smallest run that includes the suite: "default" (no arguments), "--full" or "--all". NEEDS lists prerequisites:
#
#     minimal  the packages of scripts/setup --quick-tests, and a build without optional features
#     tools    the compilers, libraries and servers of scripts/setup --tests
#     configuration  tools, and a configured build/
#     build    tools, and the optimized programs in build/
#     npm      packages from npm, and the linters from PyPI; the tests are skipped if they cannot be fetched
#     bench    the systems that the benchmark compares Lapse with (scripts/setup --bench)
#     debs     the Debian packages of Lapse in build-packages/ (scripts/package)
#     root     root privileges; the chaos tests and some e2e, fault and unit tests also require them
#
# Three further Meson suites are labels. "no-sanitizer" excludes a cluster test from the run with sanitizers, "long" restricts a test
# to --all, and "alone" runs a cluster test while no other test runs.
# shellcheck shell=bash

suite quick      default 'minimal'     'Criterion tests, a few simulator seeds, and revocation on three nodes'
suite unit       --full  'tools'       'Criterion tests of single modules, with sanitizers'
suite fuzz       --full  'tools'       'Mutated input for every parser, with sanitizers'
suite sim        --full  'build'       'Deterministic simulation with injected faults'
suite sim-sanitized --full 'tools'     'Five seeds of each simulation of a guarantee, with sanitizers'
suite e2e        --full  'build npm'   'Real clusters with real clients and web proxies'
suite integrations --full 'build npm'  'The integrations with real clusters, databases, sshd and sudo'
suite fault      --full  'build npm'   'Attacks, partitions and failing disks against real clusters'
suite chaos      --full  'build npm'   'Random faults against a real cluster for LAPSE_CHAOS_SECONDS'
suite sessions   --full  'root build npm' 'Random sessions at real agents, for a minute' tests/sessions/run.sh
suite repository --full  'build'       'Includes, links, documents and the test runner'
suite lint       --full  'configuration npm' 'Formatters, linters and type checkers' scripts/lint
suite linters    --full  'npm'         'Planted findings in new and moved files, against scripts/lint' tests/repository/test_linters.py
suite seeds      --all   'build'       'The simulations of the guarantees with new seeds'
suite libfuzzer  --all   'tools'       'Every fuzz target under libFuzzer' tests/fuzz/libfuzzer.sh
suite enumerations --all 'root build'  'Every method, field or combination of which --full tests a sample'
suite linearizability --all 'root build' 'Porcupine on the histories of gRPC clients and agents under faults' tests/linearizability/run.sh
suite sessions-long --all 'root build npm' 'Random sessions with new seeds, half of the time with faults' tests/sessions/search.sh
suite power      --all   'root build'  'Power cuts of real nodes and commands on ext4, XFS and btrfs' tests/power/run.sh
suite libraft    --all   'tools'       'The simulators with assertions and sanitizers in libraft' tests/analysis/libraft.sh
suite coverage   --all   'tools'       'Line coverage of quick and fuzz, with gcovr 8 on PATH' tests/analysis/coverage.sh
suite analyzer   --all   'build'       'The Clang Static Analyzer on the product' tests/analysis/analyzer.py
suite peers      --all   'bench build' 'The benchmark against NATS'
suite asgi       --all   'build npm'   'The Python middleware with each ASGI server, framework and Python version' tests/e2e/frameworks/test_asgi_matrix.py
suite proxies    --all   'root build'  'All examples, with Caddy, Traefik, Envoy and oauth2-proxy on PATH' tests/e2e/agent/run_proxies.sh
suite upgrade    --all   'root build npm' 'A rolling upgrade from the previous release, and a rollback' tests/releases/upgrade.sh
suite clients    --all   'root build npm' 'The Python, Node.js and Go packages, installed outside the source tree' tests/e2e/agent/test_installation.py
suite arm64      --all   'root build'  'Unit tests, simulators and clusters on arm64, under qemu-user' tests/arm64/run.sh
suite threads    --all   'build'       'Nodes, the agent, the console, the proxy and the MCP gateway under ThreadSanitizer' tests/e2e/cluster/test_threads.sh
suite monitoring --all   'build'       'Alerts and dashboard queries in a real Prometheus' tests/integrations/common/test_monitoring.py
suite health     --all   'root build'  'What the status displays and alerts report for each injected fault' tests/integrations/common/health/run.sh
suite console    --all   'build npm'   'The console in Chromium' tests/integrations/console/pages/run.sh
suite login      --all   'build npm'   'Logins with Chromium and two OpenID providers' tests/integrations/proxy/login_providers/run.sh
suite keycloak   --all   'build'       'Logins and the synchronizer with the Keycloak in KEYCLOAK_HOME' tests/e2e/login/run_keycloak.sh
suite gateway    --all   'root build npm' 'Single sign-on to Prometheus, with oauth2-proxy and Caddy on PATH' tests/integrations/console/gateway/run.sh
suite postgres18 --all   'build'       'The database tests on PostgreSQL 18, whose programs must be in PATH' tests/integrations/common/run_postgres18.sh
suite vault      --all   'build'       'Unattended renewal of certificates by Vault, which must be in PATH' tests/e2e/operations/test_vault.py
suite ageing     --all   'build'       'A planned installation through 800 accelerated days' tests/ageing/test_years.py
suite soak       --all   'build'       'The memory of loaded nodes over 12 accelerated hours' tests/ageing/test_soak.py
suite containers --all   'root build'  'The images, Compose and the quickstart under Podman' tests/containers/run.sh
suite kubernetes --all   'root build'  'The Helm chart on Kubernetes, whose programs must be in PATH' tests/kubernetes/run.sh
suite site       --all   'build'       'The documentation site builds and its links resolve' scripts/site
suite archive    --all   'root build'  'The relocatable archive on Debian 13 and with only BusyBox' tests/archive/run.sh
suite debian13   --all   'root'        'The README, the cluster tests and the packages on Debian 13' tests/debian13/run.sh
suite restarts   --all   'root build'  'Which failed starts systemd retries, and a plan under systemd' tests/machines/test_restarts.sh
suite packages   --all   'root debs'   'Packages, apt repository and tutorial on a fresh machine' tests/machines/test_packages.sh
suite tutorials  --all   'root debs'   'The tutorials with each enforcement point on its own machine' tests/machines/test_tutorials.sh
suite shells     --all   'root debs'   'ssh and sudo with pam_lapse under systemd' tests/machines/test_shells.sh
suite manual     --all   'root debs'   'The runbooks without a plan, from installation to restore' tests/machines/test_manual.sh
suite runbooks   --all   'root debs'   'The runbooks with a plan, on several machines under load' tests/machines/test_runbooks.sh
suite incidents  --all   'root debs'   'The incident and restore procedures on several machines' tests/machines/test_incidents.sh
suite first-day  --all   'root debs'   'Installation, from fresh machines to the first query' tests/machines/test_first_day.sh
