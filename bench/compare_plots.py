"""Draws the plots of a comparison with gnuplot: the latency distributions of all systems, and latency around a
failure."""

import shutil
import subprocess

# Each plot of a distribution, as (run, set of samples, title).
DISTRIBUTIONS = (
    ("revocation-3", "last", "time from a revocation to the last of 3 watchers"),
    ("revocation-300", "last", "time from a revocation to the last of 300 watchers"),
    ("revocation-3000", "last", "time from a revocation to the last of 3,000 watchers"),
    ("fanout", "other_ack", "latency of other writes during delivery to 3,000 watchers"),
    ("expiry", "single_lateness", "delay of the expiry event, one deadline at a time"),
    ("expiry", "burst_lateness", "delay of the expiry event, 10,000 deadlines in one second"),
    ("failover-kill", "committed_after", "revocations committed after kill -9 of the leader"),
)
# Each plot over time, as (run, series, title).
SERIES = (
    ("failover-kill", "committed", "revocations committed around kill -9 of the leader"),
    ("failover-freeze", "committed", "revocations committed around SIGSTOP of the leader"),
)


def _quoted(text):
    return '"' + "".join(" " if c in '"\\`\n' else c for c in text) + '"'


def _script(path, title, curves, axes, style):
    lines = [
        "set terminal svg noenhanced size 900,480 background rgb 'white'",
        f"set output {_quoted(str(path))}",
        f"set title {_quoted(title)}",
        "set grid",
        "set key outside right",
        *axes,
    ]
    lines.append("plot " + ", ".join(f"'-' title {_quoted(name)} with {style}" for name in curves))
    for points in curves.values():
        lines += [f"{x} {y}" for x, y in points] + ["e"]
    return "\n".join(lines) + "\n"


def _of_one_round(results, run, read):
    """Returns each column's points, taken from the first round that has any."""
    found = {}
    for (of, column, _), report in sorted(results.reports.items(), key=str):
        points = read(report) if of == run else None
        if points and column not in found:
            found[column] = points
    return found


def _distribution(name):
    def read(report):
        points = report.get("samples", {}).get(name, {}).get("distribution", [])
        return [(ms, percent) for percent, ms in points if ms > 0]

    return read


def _series(name):
    def read(report):
        points = report.get("series", {}).get(name, {}).get("points", [])
        return [(at / 1000, ms) for at, ms in points if ms > 0]

    return read


def _plot(path, title, curves, axes, style):
    subprocess.run(["gnuplot"], input=_script(path, title, curves, axes, style), text=True, check=True, timeout=120)


def draw(results, directory, name_of):
    """Draws the plots. Returns Markdown lines that link to each plot, or that explain why it is missing."""
    if shutil.which("gnuplot") is None:
        return ["none: gnuplot is not installed (install gnuplot-nox)"]
    wanted = [
        (
            run,
            name,
            title,
            _distribution(name),
            ["set logscale x", "set xlabel 'ms'", "set yrange [0:100]", "set ylabel '% of samples'"],
            "lines lw 2",
        )
        for run, name, title in DISTRIBUTIONS
    ]
    wanted += [
        (
            run,
            name,
            title,
            _series(name),
            ["set logscale y", "set xlabel 's since the fault'", "set ylabel 'ms'"],
            "points pt 7 ps 0.3",
        )
        for run, name, title in SERIES
    ]
    drawn = []
    directory.mkdir(exist_ok=True)
    for run, name, title, read, axes, style in wanted:
        curves = {name_of(column): points for column, points in _of_one_round(results, run, read).items()}
        path = directory / f"{run}-{name}.svg"
        if not curves:
            continue
        try:
            _plot(path, title, curves, axes, style)
            drawn.append(f"[{title}](plots/{path.name})")
        except (OSError, subprocess.SubprocessError) as error:
            drawn.append(f"{title}: gnuplot failed: {error}")
    return drawn
