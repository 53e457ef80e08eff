"""Tests which files scripts/new-files lists."""

import shutil

import pytest

from tests.repository.lint_repository import Repository

CLIENT = "docs/examples/lapse_session.py"
EXAMPLE = "docs/examples/proxy.py"


def generate_lines(word):
    return "".join(f"{word} {number}\n" for number in range(20))


@pytest.fixture
def repository(tmp_path):
    return Repository(tmp_path, {name: generate_lines(name) for name in ("old", CLIENT, EXAMPLE)})


def list_new(repository):
    result = repository.run("new-files", "-z")
    assert result.returncode == 0, result.stderr
    return result.stdout.split("\0")[:-1]


def test_committed_staged_and_untracked_files_are_new(repository):
    repository.write({"committed": "1", "deleted": "2", "old": "rewritten"})
    repository.commit()
    repository.write({"staged": "3", "untracked é\n": "4"})
    repository.git("add", "staged")
    (repository.dir / "deleted").unlink()
    status = repository.git("status", "--short")
    assert list_new(repository) == ["committed", "staged", "untracked é\n"]
    assert repository.git("status", "--short") == status


def test_a_moved_file_stays_old_through_later_rewrites_and_moves(repository):
    repository.move("old", "first")
    assert list_new(repository) == []
    repository.git("add", "--all")
    repository.write({"first": generate_lines("rewritten")})
    assert list_new(repository) == []
    repository.git("commit", "--quiet", "--message=move")
    repository.commit()
    assert list_new(repository) == []
    repository.move("first", "second")
    assert list_new(repository) == []
    repository.commit()
    assert list_new(repository) == []


def test_a_move_on_a_merged_branch_counts(repository):
    repository.git("switch", "--quiet", "--create", "topic")
    repository.move("old", "moved")
    repository.commit()
    repository.write({"moved": generate_lines("rewritten")})
    repository.commit()
    repository.git("switch", "--quiet", "main")
    repository.write({"new": "1"})
    repository.commit()
    repository.git("merge", "--quiet", "--no-edit", "topic")
    assert list_new(repository) == ["new"]


def test_a_copy_is_new_until_the_original_is_deleted(repository):
    shutil.copy(repository.dir / "old", repository.dir / "copy")
    repository.commit()
    assert list_new(repository) == ["copy"]
    repository.git("rm", "--quiet", "old")
    assert list_new(repository) == []


def test_a_new_file_stays_new_when_it_moves_or_takes_the_path_of_a_moved_file(repository):
    repository.move("old", "moved")
    repository.commit()
    repository.write({"old": generate_lines("one"), "new": generate_lines("two")})
    repository.commit()
    repository.move("new", "still new")
    assert list_new(repository) == ["old", "still new"]


def test_the_python_client_becomes_new_only_in_its_package(repository):
    repository.move(CLIENT, "elsewhere.py")
    repository.commit()
    assert list_new(repository) == []
    repository.move("elsewhere.py", "client/python/lapse_session/__init__.py")
    repository.move(EXAMPLE, "client/python/examples/proxy.py")
    assert list_new(repository) == ["client/python/lapse_session/__init__.py"]


def test_a_history_without_the_release_is_an_error(repository):
    repository.set_variable("scripts/new-files", "BASELINE = ", repr(40 * "1"))
    result = repository.run("new-files")
    assert result.returncode == 1
    assert "the history does not include commit" in result.stderr
