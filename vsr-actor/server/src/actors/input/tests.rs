use super::*;

/// Returns the line and the text of each entry, or else the faults.
fn split(file: impl Read + 'static) -> Result<Vec<(u64, String)>, String> {
    let mut entries = Vec::new();
    let faults = faults(Text::new(file).expect("it is in memory"), |entry| {
        entries.push((entry.line, entry.text));
        Ok(())
    });
    if faults.is_empty() { Ok(entries) } else { Err(faults.join("\n")) }
}

fn split_bytes(file: impl Into<Vec<u8>>) -> Result<Vec<(u64, String)>, String> {
    split(io::Cursor::new(file.into()))
}

fn encodings(text: &str) -> Vec<Vec<u8>> {
    let with_and_without_mark = [format!("{BYTE_ORDER_MARK}{text}"), text.into()];
    let encode = |text: String| {
        let little = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        [little, big, text.into_bytes()]
    };
    with_and_without_mark.into_iter().flat_map(encode).collect()
}

const FIRST: &str = r#"{"key":"zoë 🦀 \"}]\\"}"#;
const SECOND: &str = r#"{"key":[{}]}"#;

#[test]
fn all_encodings_line_endings_and_layouts_give_the_same_entries() {
    let layouts = [
        format!("\n{FIRST}\n \t\n{SECOND}"),
        format!("\n{FIRST}\n\n{BYTE_ORDER_MARK}{SECOND}\n\n"),
        format!("[\n  {FIRST},\n\n  {SECOND}\n]\n"),
    ];
    for layout in layouts {
        for ending in ["\n", "\r\n", "\r"] {
            for file in encodings(&layout.replace('\n', ending)) {
                let expected = vec![(2, FIRST.to_owned()), (4, SECOND.to_owned())];
                assert_eq!(split_bytes(file.clone()), Ok(expected), "{file:?}");
            }
        }
    }
}

#[test]
fn an_object_may_span_lines_and_a_plain_line_keeps_its_white_space() {
    let spread = "{\n  \"a\": 1\n}";
    let entries = split_bytes(format!("{spread}\n{spread}"));
    assert_eq!(entries, Ok(vec![(1, spread.into()), (4, spread.into())]));

    let entries = split_bytes(" a\r\n\r\nb c \r\n");
    assert_eq!(entries, Ok(vec![(1, " a".into()), (3, "b c ".into())]));
}

#[test]
fn a_file_may_have_no_entries() {
    for text in ["", "\n \n", "[]", " [\n]\n"] {
        for file in encodings(text) {
            assert_eq!(split_bytes(file), Ok(Vec::new()), "{text:?}");
        }
    }
}

#[test]
fn a_broken_file_is_refused_with_its_line_and_the_cause() {
    let files: [(&[u8], &str); 13] = [
        (b"{}\n{\"a\":1\n{}\n", "line 2: this is not JSON"),
        (b"{}\n{\"a\":\"b}\n{}\n", "line 2: this is not JSON"),
        (b"{}\n{'a':1}\n", "line 2: this is not JSON"),
        (b"{}\n{\"a\":", "line 2: the file ends inside this entry"),
        (b"{},\n{}", "line 1: a JSON object must start here, but there is ','"),
        (b"[{},\n{}", "line 2: the file ends inside its JSON array"),
        (b"[{},\n]", "line 2: a JSON object or string must start here"),
        (b"[{}\n{}]", "line 2: a comma or `]` is missing"),
        (b"[{}]\n[{}]", "line 2: more follows the JSON array"),
        (b"{}\n{\n\"a\":\"M\xfcller\"}", "line 3: this is not UTF-8"),
        (b"\x1f\x8b\x08\0", "line 1: this is not UTF-8"),
        (b"\xff\xfe\0\0{\0\0\0", "line 1: this is not UTF-8 or UTF-16"),
        (b"\xff\xfea\0\n\0\x3d\xd8a\0", "line 2: this is not valid UTF-16"),
    ];
    for (file, expected) in files {
        let error = split_bytes(file).expect_err(expected);
        assert!(error.starts_with(expected), "{expected}: {error}");
    }
}

#[test]
fn an_endless_entry_is_refused_without_reading_it_all() {
    for start in ["{}\n{\"a\":\"", "a\n"] {
        let error = split(start.as_bytes().chain(io::repeat(b'x'))).expect_err("it is too long");
        assert!(error.starts_with("line 2: an entry may have 4 MiB"), "{error}");
    }
}

#[test]
fn only_the_first_faults_are_listed() {
    let text = Text::new(io::Cursor::new("{}\n".repeat(100))).expect("it is in memory");
    let faults = faults(text, |_| Err("wrong".into()));
    assert_eq!(faults[FAULTS_MAX - 1..], ["line 20: wrong", "The rest was not checked."]);
}
