//! Tests the ways in which authors and their editors write the same lesson.

use super::{json, read};

const LESSON: &str = "---
title: Versions
minutes: 5
about: One key.
---
An introduction.

## Which version is stored?

Write it, then read it.

```etcdctl
get /version
```

```coracle
#| step: version
#| setup: {seed: 16}
#| do: {network: {loss: 0.1}}
#| goal: {say: Read it., read: {key: /version, value: two}, up: 3}
#| hint: Ask any node.
#| solution: [put /version 2, get /version]
#| mistake: [get /version]
```

That is the version.
";

fn edited(old: &str, new: &str) -> String {
    assert!(LESSON.contains(old), "{old}");
    LESSON.replace(old, new)
}

#[test]
fn equivalent_forms_give_the_same_lesson() {
    for (old, new) in [
        ("\n", "\r\n"),
        ("\n", "\r"),
        ("---\ntitle", "\u{feff}---\ntitle"),
        ("```coracle", "```{coracle}"),
        ("```coracle", "``` { .coracle }"),
        ("```coracle", "```Coracle"),
        ("```etcdctl\n", "```{etcdctl}\n# Read it.\n$ etcdctl "),
        ("```", "~~~~"),
        ("## Which", "<!-- two\n\n## Draft\n#| step: draft\n-->\n## Which"),
        ("stored?", "stored? <!-- two -->"),
        ("Write it,", "Write it,<!-- the answer\nis two -->"),
        ("minutes: 5", "minutes: 5 #short\nauthor: [Ada, Bob]\ndate: 2027-01-09"),
        ("An intro", "# Versions\nAn intro"),
        (
            "title: Versions\nminutes: 5\nabout: One key.\n---",
            "minutes: 5\nabout: One key.\n---\n# Versions",
        ),
        ("title: Versions", "title: Versions # a draft"),
        ("step: version", "step: version #ID"),
        ("any node.", "any node. # too easy?"),
        ("seed: 16", "seed: 0x10"),
        ("loss: 0.1", "loss: 0.10"),
        ("up: 3", "up: +3"),
    ] {
        assert_eq!(read(&edited(old, new)), Ok(read(LESSON).unwrap()), "{new:?}");
    }
}

#[test]
fn unquoted_data_is_read_as_if_it_were_quoted() {
    let places = [
        ("value: two", "value: @"),
        ("read: {key: /version, value: two}", "exec: get, stdout: @"),
        ("read: {key: /version, value: two}", "txn: {writes: {@: @}}"),
        ("#| hint", "#| predict: {question: Which?, choices: [@, other], right: 1}\n#| hint"),
    ];
    for scalar in ["1.10", "1.", "010", "1e3", "0x1F", "+1", "-0", ".inf", "yes", "true", "False"] {
        for (old, new) in places {
            let with = |text: &str| read(&edited(old, &new.replace('@', text))).unwrap();
            assert_eq!(with(scalar), with(&format!("'{scalar}'")), "{scalar} in {new}");
        }
    }
    let holds = read(&edited("up: 3", "holds: {keys: {value: 1.10}}")).unwrap();
    assert_eq!(
        holds.steps[0].task.goals[0].when.holds.as_deref(),
        Some(r#"{"keys":{"value":"1.10"}}"#)
    );
}

#[test]
fn a_hash_that_begins_a_word_is_text() {
    for (old, new, text) in [
        ("Ask any node.", "Ask node #2 first.", "Ask node #2 first."),
        ("Ask any node.", "Ask the\n#|   node #2 first.", "Ask the node #2 first."),
        ("Ask any node.", "\n#|   - Ask é\n#|   - Ask é #2", r#"Ask é"}],[{"plain":"Ask é #2"#),
        ("title: Versions", "title: Lesson #2", "Lesson #2"),
        ("[get /version]", "put /colour #ff0000", "put /colour #ff0000"),
    ] {
        let lesson = json(&read(&edited(old, new)).unwrap());
        assert!(lesson.contains(&format!("\"{text}\"")), "{lesson}");
    }
}

#[test]
fn another_title_is_a_subtitle() {
    let lesson = read(&edited("An intro", "# A first look\nAn intro")).unwrap();
    assert_eq!(lesson.title, "Versions");
    assert_eq!(json(&lesson.intro[0]), r#"{"element":["h4",[{"plain":"A first look"}]]}"#);
}

#[test]
fn ambiguous_forms_are_rejected_with_their_line() {
    for (old, new, expected) in [
        ("value: two", "value: null", "20: `goal` takes a value after `value`"),
        ("value: two", "value: [~]", "20: `goal` takes a string"),
        ("up: 3", "up: ", "20: `goal` takes a value after `up`"),
        ("up: 3", "delete: true", "20: `goal` takes a string"),
        ("Ask any node.", "Use # for a number.", "21: ` # ` starts a comment"),
        ("```coracle", "```yaml", "16: learners would see"),
        ("```coracle", "```coracle echo=false", "16: learners would see"),
        ("```coracle", "    ```coracle", "17: learners would see"),
        ("```coracle", "<details>\n```coracle", "16: learners would see"),
        ("get /version\n```", "get /version", "12: learners would see"),
        ("That is", "<!-- That is", "26: this comment has no end"),
        ("That is", "# That is", "26: headings are"),
        ("title: Versions\n", "", "2: `title` is missing"),
    ] {
        let problems = read(&edited(old, new)).unwrap_err();
        assert!(problems.iter().any(|it| it.to_string().starts_with(expected)), "{problems:?}");
    }
}
