"""Finds suite files that Robot cannot parse because of a wrong encoding or a look-alike character.

Such problems typically come from Windows editors and Chinese input methods.
"""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from sage_cli.characters import NON_ASCII_SPACES, ZERO_WIDTH_CHARACTERS, describe_character, suggest_correction

ROBOT_FILE_SUFFIXES = (".robot", ".resource")

_NON_ASCII_GAP_REGEX = rf"(?<!\s)([{NON_ASCII_SPACES}])(?!\s)"
"""Matches a single non-ASCII space. It may look wide enough to separate cells, but Robot requires two spaces."""
_SUSPICIOUS_CHARACTER_PATTERN = re.compile(
    rf"{_NON_ASCII_GAP_REGEX}|([{ZERO_WIDTH_CHARACTERS}\uff1d\uff03\uff04\uff5b\uff5d\uff3b\uff3d\u3010\u3011\u201c\u201d\uff0d\u2013\u2014])"
)
_INVALID_CHARACTER_PATTERN = re.compile(
    rf"^{_NON_ASCII_GAP_REGEX}(?!#)"
    rf"|^\s*([{ZERO_WIDTH_CHARACTERS}\uff0a\uff03\u2026\u3002])(?<!\s[\uff0a])"
    rf"|^\s+([\u3010\uff3b])\w+[\]\u3011\uff3d]"
    rf"|^(?:Resource|Library|Variables|(?:Suite|Test) (?:Setup|Teardown|Template|Tags|Timeout)){_NON_ASCII_GAP_REGEX}"
    rf"|([\uff04\uffe5])[{{\uff5b]|[$@&%](\uff5b)|[$@&%]\{{[^}}]*(\uff5d)(?![^{{]*\}})"
)
_COMMENT_PATTERN = re.compile(r"(?:^|\s\s|\t)\s*#.*")
_SECTION_HEADER_PATTERN = re.compile(r"\*+\s*(.*?)\s*\**\s*$")
_RESOURCE_IMPORT_PATTERN = re.compile(r"(?:Resource|资源文件)\s\s+(\S+(?: \S+)*)", re.IGNORECASE)
_COMMENT_SECTION_NAMES = ("comment", "备注")
_DOCUMENTATION_SETTING_PATTERN = re.compile(
    r"\s*\[?(?:Documentation|说明|用例集说明|用例说明)\]?(?:\s\s|\t|$)", re.IGNORECASE
)


def describe_suspicious_character(source: Path | None, line_number: int | None) -> str:
    """Check a Robot step for a character that only looks like ASCII, such as a full-width equals sign.

    Such a character may be why Robot rejected the step. Return a message about it, or an empty string if there is none.
    """
    try:
        lines = source.read_text(encoding="utf-8-sig").splitlines()[line_number - 1 :] if source and line_number else []
    except (OSError, UnicodeDecodeError):
        return ""
    for offset, text in enumerate(lines):
        if offset and not text.lstrip().startswith("..."):
            break
        if match := _SUSPICIOUS_CHARACTER_PATTERN.search(_COMMENT_PATTERN.sub("", text)):
            return f"The line {_describe_character(match)}"
    return ""


def find_character_errors(paths: Iterable[Path]) -> list[tuple[Path, int, str]]:
    """Find wrong encodings and invalid characters in suite files. Return a list of (file, line, message).

    Directories are searched recursively. Imported resource files are checked too.
    """
    pending_files = [file for path in paths for file in _find_suite_files(path)]
    visited_files: set[Path] = set()
    character_errors = []
    while pending_files:
        file = pending_files.pop(0)
        if file.resolve() in visited_files:
            continue
        visited_files.add(file.resolve())
        try:
            file_bytes = file.read_bytes()
        except OSError:  # Robot reports unreadable files itself
            continue
        if encoding_error := _find_encoding_error(file_bytes):
            character_errors.append((file, *encoding_error))
            continue
        lines = file_bytes.decode("utf-8-sig").splitlines()
        character_errors += [(file, *character_error) for character_error in _find_invalid_characters(lines)]
        pending_files += _find_imported_files(file, lines)
    return character_errors


def _find_suite_files(path: Path) -> list[Path]:
    """List the suite files under a path. Like Robot, skip names that begin with a dot or an underscore."""
    if not path.is_dir():
        return [path] if path.suffix.lower() in ROBOT_FILE_SUFFIXES else []
    entries = [
        child for child in sorted(path.iterdir()) if child.stem == "__init__" or not child.name.startswith((".", "_"))
    ]
    return [file for entry in entries if entry.suffix.lower() != ".resource" for file in _find_suite_files(entry)]


def _find_imported_files(file: Path, lines: list[str]) -> list[Path]:
    imported_path_texts = [match[1] for line in lines if (match := _RESOURCE_IMPORT_PATTERN.match(line))]
    directory = file.parent.absolute()
    paths = [
        directory / name.replace("${CURDIR}", str(directory)).replace("${EXECDIR}", str(Path.cwd()))
        for name in imported_path_texts
    ]
    return [path for path in paths if path.suffix.lower() in ROBOT_FILE_SUFFIXES]


def _find_encoding_error(file_bytes: bytes) -> tuple[int, str] | None:
    if file_bytes.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) or b"\0" in file_bytes[:2]:
        return 1, 'the file is UTF-16 ("Unicode" on Windows); save it as UTF-8'
    try:
        file_bytes.decode("utf-8")
    except UnicodeDecodeError as error:
        line_number = file_bytes.count(b"\n", 0, error.start) + 1
        return (
            line_number,
            f'the byte 0x{file_bytes[error.start]:02x} is not UTF-8 (GBK, or "ANSI" on Windows); save it as UTF-8',
        )
    return None


def _find_invalid_characters(lines: list[str]) -> Iterator[tuple[int, str]]:
    in_code_section, in_documentation_setting = False, False
    for line_number, line in enumerate(lines, 1):
        if section_header_match := _SECTION_HEADER_PATTERN.match(line):
            in_code_section = not section_header_match[1].lower().startswith(_COMMENT_SECTION_NAMES)
        if not line.lstrip().startswith("..."):
            in_documentation_setting = bool(_DOCUMENTATION_SETTING_PATTERN.match(line))
        # Robot treats everything before the first section as a comment, even a mistyped header.
        looks_like_section_header = bool(re.match(rf"[\s{ZERO_WIDTH_CHARACTERS}]*[\uff0a*]{{3}}", line))
        if (
            (in_code_section or looks_like_section_header)
            and not in_documentation_setting
            and (match := _INVALID_CHARACTER_PATTERN.search(_COMMENT_PATTERN.sub("", line)))
        ):
            yield line_number, f"the line {_describe_character(match)}"


def _describe_character(match: re.Match[str]) -> str:
    character = match[match.lastindex or 0]
    advice = "type one ordinary space between words, two or more between cells" if character.isspace() else ""
    return f"has the character {describe_character(character)}; {advice or suggest_correction(character)}"
