#!/usr/bin/env python3
"""Usage: bench/compare.py DIR

Combines the results of a scripts/bench-peers session into DIR/report.md, DIR/report.json and plots in DIR/plots.

A session consists of DIR/session.json and one JSON report of lapse-bench per run ("lapse-bench/1",
docs/reference/benchmark-reports.md). Each ratio compares figures from the same round, because the performance of most
machines drifts from hour to hour. The report shows the median of these ratios over all rounds.
"""

import json
import pathlib
import statistics
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent))
import compare_plots  # noqa: E402
from compare_rows import GROUPS, NOT_COMPARED  # noqa: E402

SCHEMA = "lapse-bench/1"


class Results:
    """The figures that the runs measured, indexed by row, column (system and tuning) and round."""

    def __init__(self, directory, session):
        self.directory, self.session = pathlib.Path(directory), session
        self.reports = {}  # (run, column, round): report
        self.problems = {}  # (run, column): the reasons why runs were skipped, failed or are partial
        self.pending = 0  # The number of runs that never started because the session was interrupted.
        for run in session["runs"]:
            self._take(run)

    def _take(self, run):
        key = run["id"], column_of(run)
        report = self._read(run)
        if report is not None:
            self.reports[*key, run["round"]] = report
        why = run.get("why") or (report or {}).get("partial")
        if run["state"] == "pending":
            self.pending += 1
        elif run["state"] != "done" or why:
            self.problems.setdefault(key, []).append(f"{run['state']}: {why}" if why else run["state"])

    def _read(self, run):
        if run["state"] not in ("done", "partial"):
            return None
        try:
            report = json.loads((self.directory / run["file"]).read_text())
        except (OSError, ValueError) as error:
            run.update(state="failed", why=f"{run['file']}: {error}")
            return None
        if report.get("schema") != SCHEMA:
            run.update(state="failed", why=f"{run['file']} is not a {SCHEMA}")
            return None
        return report

    def columns(self):
        """Returns the columns: Lapse first, then the peers in the order of the session."""
        seen = {column_of(run): None for run in self.session["runs"] if run["system"]}
        return sorted(seen, key=lambda column: column[0] != "lapse")

    def figures(self, row, column):
        """Returns {round: figure} for each round that has a figure for this row and column."""
        found = {}
        for (run, of, number), report in self.reports.items():
            value = row.read(report) if run == row.run and of == column else None
            if value is not None:
                found[number] = value
        return found

    def is_partial(self, row, column):
        return any(
            run == row.run and of == column and report.get("partial") for (run, of, _), report in self.reports.items()
        )

    def floor(self, row):
        return {
            number: value
            for (run, _, number), report in self.reports.items()
            if run == "floor" and row.floor
            for value in [row.floor(report)]
            if value is not None
        }


def column_of(run):
    return run["system"], run["tuning"]


def name_of(column):
    system, tuning = column
    return system if tuning in (None, "default") else f"{system} ({tuning})"


def ratios(ours, theirs):
    """Returns `ours` / `theirs` for each round that has both figures. Omits rounds in which `theirs` is zero or
    negative."""
    return [ours[number] / theirs[number] for number in sorted(ours) if theirs.get(number, 0) > 0]


def median(values):
    return statistics.median(values) if values else None


def best_of(row, peers):
    """Returns the best peer's figure for each round."""
    choose = max if row.more_is_better else min
    rounds = {number for figures in peers.values() for number in figures}
    return {number: choose(figures[number] for figures in peers.values() if number in figures) for number in rounds}


def best_name(row, peers):
    """Returns the column of the peer with the best median, or None if there are no peers."""
    if not peers:
        return None
    choose = max if row.more_is_better else min
    return choose(peers, key=lambda column: statistics.median(peers[column].values()))


def judge_aims(row, ours, by_name, floor):
    """Evaluates each target of the row. The result is None if a figure that the target needs is missing."""
    judged = []
    for aim in row.aims:
        if aim.against is None:
            found = median(list(ours.values()))
        else:
            found = median(ratios(ours, floor if aim.against == "floor" else by_name.get(aim.against, {})))
        judged.append({"aim": aim.text(row), "found": found, "met": None if found is None else aim.is_met(found, row)})
    return judged


def full_titles(rows):
    """Returns the full title of each row. A title such as "… p99" continues the last complete title before it."""
    titles, stem = [], ""
    for row in rows:
        if row.title.startswith("… "):
            titles.append(f"{stem}: {row.title[2:]}")
        else:
            titles.append(row.title)
            stem = row.title.removesuffix(", p50").removesuffix(", median")
    return titles


def compare_row(results, row, full_title):
    """Returns one row of the report: each column's figures, and Lapse's ratios to the best peer and to the floor."""
    figures = {column: found for column in results.columns() if (found := results.figures(row, column))}
    ours = figures.get(("lapse", "default"), {})
    peers = {column: found for column, found in figures.items() if column[0] != "lapse" and column not in NOT_COMPARED}
    best, floor = best_name(row, peers), results.floor(row)
    # If a target refers to a system, compare with the best of that system's tunings.
    systems = {column[0] for column in peers}
    by_name = {name: best_of(row, {c: f for c, f in peers.items() if c[0] == name}) for name in systems}
    by_name["best"] = best_of(row, peers)
    ratio = median(ratios(ours, by_name["best"]))
    return {
        "run": row.run,
        "title": row.title,
        "full_title": full_title,
        "unit": row.unit,
        "more_is_better": row.more_is_better,
        "figures": {
            name_of(column): {
                "median": median(list(found.values())),
                "rounds": found,
                "partial": results.is_partial(row, column),
            }
            for column, found in figures.items()
        },
        "best_peer": name_of(best) if best else None,
        "ratio_to_best_peer": ratio,
        "peer_wins": ratio is not None and (ratio < 1 if row.more_is_better else ratio > 1),
        "floor": median(list(floor.values())),
        "ratio_to_floor": median(ratios(ours, floor)),
        # The targets do not apply to --brief, which uses smaller workloads.
        "aims": [] if results.session["brief"] else judge_aims(row, ours, by_name, floor),
    }


def problems(results):
    found = []
    for (run, column), whys in sorted(results.problems.items(), key=str):
        for why in dict.fromkeys(whys):
            found.append({"run": run, "system": name_of(column) if column[0] else None, "why": why})
    return found


def notes(results):
    """Returns the notes of all runs, without duplicates."""
    found = {}
    for (run, column, _), report in sorted(results.reports.items(), key=str):
        for note in report.get("notes", []):
            found.setdefault((run, name_of(column) if column[0] else "this machine", note))
    return [{"run": run, "system": system, "note": note} for run, system, note in found]


def systems(results):
    """Returns the version and flags of each column, taken from its first report."""
    found = {}
    for (_, column, _), report in results.reports.items():
        if report.get("system") and name_of(column) not in found:
            found[name_of(column)] = {key: report["system"].get(key) for key in ("version", "tuning", "flags", "nodes")}
    return found


def compare(results):
    session = results.session
    groups = [
        {"title": title, "rows": [compare_row(results, *pair) for pair in zip(rows, full_titles(rows))]}
        for title, rows in GROUPS
    ]
    rows = [row for group in groups for row in group["rows"]]
    machine = next((report["machine"] for report in results.reports.values()), {})
    return {
        "schema": "lapse-bench-comparison/1",
        "started": session["started"],
        "brief": session["brief"],
        "rounds": session["rounds"],
        "machine": machine,
        "systems": systems(results),
        "missing": [{"system": s["name"], "install": s["package"]} for s in session["systems"] if not s["here"]],
        "groups": groups,
        "peer_wins": [row["full_title"] for row in rows if row["peer_wins"]],
        "problems": problems(results),
        "not_begun": results.pending,
        "notes": notes(results),
    }


# --- Markdown output
# ---------------------------------------------------------------------------------------------------


def number(value):
    """Formats a value with at least three significant digits, or with three decimals if it is below 1."""
    if value is None:
        return ""
    if abs(value) >= 1000:
        return f"{value:,.0f}"
    digits = 0 if abs(value) >= 100 else 1 if abs(value) >= 10 else 2 if abs(value) >= 1 else 3
    return f"{value:.{digits}f}"


def cell(figure):
    if figure is None:
        return ""
    values = list(figure["rounds"].values())
    spread = f" [{number(min(values))}..{number(max(values))}]" if len(values) > 1 else ""
    return number(figure["median"]) + spread + ("*" if figure["partial"] else "")


def aims_cell(row):
    marks = {True: "met", False: "**missed**", None: "?"}
    return "; ".join(f"{aim['aim']}: {marks[aim['met']]}" for aim in row["aims"])


def table(group):
    shown = [row for row in group["rows"] if row["figures"]]
    if not shown:
        return ["Nothing was measured.", ""]
    names = list(dict.fromkeys(name for row in shown for name in row["figures"]))
    lines = [
        "| | " + " | ".join(names) + " | Lapse / best peer | floor | Lapse / floor | targets |",
        "|---" * (len(names) + 5) + "|",
    ]
    for row in shown:
        ratio = number(row["ratio_to_best_peer"]) + (f" ({row['best_peer']})" if row["best_peer"] else "")
        unit = f", {row['unit']}" if row["unit"] else ""
        cells = [
            row["title"] + unit,
            *(cell(row["figures"].get(name)) for name in names),
            f"**{ratio}**" if row["peer_wins"] else ratio,
            number(row["floor"]),
            number(row["ratio_to_floor"]),
            aims_cell(row),
        ]
        lines.append("| " + " | ".join(cells) + " |")
    return lines + [""]


def bullets(items):
    return [f"- {item}" for item in items] or ["- none"]


def wins(report):
    return [
        f"{row['full_title']}: Lapse's figure is {number(row['ratio_to_best_peer'])} times that of {row['best_peer']}"
        for group in report["groups"]
        for row in group["rows"]
        if row["peer_wins"]
    ]


def head(report):
    machine = report["machine"]
    lines = [
        "# Lapse compared with other systems",
        "",
        f"Measured from {report['started']}, {report['rounds']} round{'s' if report['rounds'] != 1 else ''}; on "
        f"{machine.get('cores', '?')} cores of {machine.get('processor', '?')}, {machine.get('kernel', '?')}, data on "
        f"{machine.get('file_system', '?')}. Each figure is the median over the rounds, "
        "followed by [minimum..maximum]. `*` marks "
        "partial runs. Ratios are computed within each round. For times and memory, a ratio below 1 favours Lapse; for "
        "throughput, a ratio above 1 does. The floor is the best result that this machine allows. "
        "docs/reference/benchmark-peers.md "
        "describes what is measured and which figures are not comparable.",
        "",
    ]
    if report["brief"]:
        lines += ["**This is a short functional check (--brief), so its figures are meaningless.**", ""]
    return lines


def markdown(report, plots):
    lines = head(report)
    for group in report["groups"]:
        lines += [f"## {group['title']}", "", *table(group)]
    lines += ["## Where a peer wins", "", *bullets(wins(report)), ""]
    lines += [
        "## Skipped, failed and partial runs",
        "",
        *bullets(
            [f"{m['system']} is not installed: install {m['install']}" for m in report["missing"]]
            + [f"{p['run']}{', ' + p['system'] if p['system'] else ''}: {p['why']}" for p in report["problems"]]
            + ([f"runs that were not started: {report['not_begun']}"] if report["not_begun"] else [])
        ),
        "",
    ]
    lines += [
        "## Versions and flags",
        "",
        *bullets(f"{name} {s['version']}: `{s['flags']}`" for name, s in report["systems"].items()),
        "",
    ]
    lines += ["## Notes", "", *bullets(f"{n['run']}, {n['system']}: {n['note']}" for n in report["notes"]), ""]
    lines += ["## Plots", "", *bullets(plots), ""]
    return "\n".join(lines)


def main(args):
    if len(args) != 1 or args[0].startswith("-"):
        print(__doc__.strip(), file=sys.stdout if args in (["--help"], ["-h"]) else sys.stderr)
        return 0 if args in (["--help"], ["-h"]) else 64
    directory = pathlib.Path(args[0])
    try:
        session = json.loads((directory / "session.json").read_text())
    except (OSError, ValueError) as error:
        print(f"compare.py: {directory}/session.json: {error}", file=sys.stderr)
        return 1
    results = Results(directory, session)
    report = compare(results)
    plots = compare_plots.draw(results, directory / "plots", name_of)
    (directory / "report.json").write_text(json.dumps(report, indent=2) + "\n")
    (directory / "report.md").write_text(markdown(report, plots))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
