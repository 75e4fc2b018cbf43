//! Tests the parsing of valid lessons, and the error messages for invalid ones.

use super::*;
use crate::condition::Condition;
use crate::lesson::plain_text;
use crate::script::{Command, Instruction};

const LESSON: &str = r#"---
title: Flat keys
minutes: 5
about: Keys have no folders.
---
An introduction with `code`, a <b>tag</b> and [a link](https://etcd.io).

## Does deleting `/a` delete `/a/b`?
Put both keys, then delete one:

```etcdctl
put /a 1
put /a/b 2
```

```coracle
#| step: flat-keys
#| setup: {nodes: 5, seed: 7}
#| do: {crash: follower}
#| predict: {question: What is left?, choices: [Nothing, "`/a/b`"], right: 2, why: Keys are flat.}
#| goal:
#|   - {say: Only `/a/b` is left., exec: "get / --prefix", node: 1, stdout: "/a/b\n2\n"}
#| hint: Look at all keys that begin with `/`.
#| solution: [put /a 1, put /a/b 2, del /a, "get / --prefix"]
#| mistake: del /a --prefix
```

There are no folders.
"#;

#[test]
fn format_2_starts_in_term_1_and_can_name_its_leaders() {
    let with = |format: &str, setup: &str| {
        LESSON
            .replace("minutes: 5", &format!("format: {format}\nminutes: 5"))
            .replace("seed: 7", setup)
    };
    let lesson = read(&with("2", "leader: 4, successors: [2]")).unwrap();
    let expected = r#"{"nodes":5,"leader":4,"successors":[2],"storage":"memory"}"#;
    assert_eq!(lesson.steps[0].task.setup, expected);
    let error = |text: String| read(&text).unwrap_err()[0].to_string();
    assert!(error(with("2", "leader: 6")).contains("among the nodes 1 to 5"));
    assert!(error(with("3", "seed: 7")).contains("needs a newer Coracle"));
}

fn errors_after_edit(change: impl FnOnce(String) -> String) -> Vec<String> {
    let problems = read(&change(LESSON.to_owned())).unwrap_err();
    problems.iter().map(ToString::to_string).collect()
}

#[test]
fn show_option_requires_one_to_three_distinct_known_pictures() {
    let with = |show: &str| {
        let block = format!("#| step: s\n#| show: {show}\n#| goal: {{say: A., up: 3}}\n");
        let block = format!("```coracle\n{block}#| solution: get a\n#| mistake: get b\n```");
        read(&format!("---\ntitle: T\nminutes: 1\nabout: A.\n---\n## Q?\nDo.\n{block}\nDone.\n"))
    };
    assert_eq!(with("[leases, cluster]").unwrap().steps[0].task.show.len(), 2);
    assert_eq!(with("keys").unwrap().steps[0].task.show, [crate::lesson::Picture::Keys]);
    assert!(with("lease").unwrap_err()[0].message.contains("`leases`, `watchers`"));
    for errors in ["[]", "[keys, keys]", "[keys, leases, queue, storage]"] {
        assert!(with(errors).unwrap_err()[0].message.contains("1 to 3 different"), "{errors}");
    }
}

#[test]
fn lesson_parses_into_steps_with_tasks() {
    let lesson = read(LESSON).unwrap();
    assert_eq!((lesson.title.as_str(), lesson.minutes), ("Flat keys", 5));
    let [step] = &lesson.steps[..] else { panic!("{lesson:?}") };
    assert_eq!(
        (step.id.as_str(), step.title.as_str()),
        ("flat-keys", "Does deleting /a delete /a/b?")
    );
    let tuning = r#""tuning":{"initial_index":18,"initial_term":1}"#;
    assert_eq!(step.task.setup, format!(r#"{{"nodes":5,"seed":"7","storage":"memory",{tuning}}}"#));
    assert_eq!(step.task.scene, [Instruction::Act(r#"{"crash":"follower"}"#.to_owned())]);
    let exec =
        |line: &str| Instruction::Exec(Command { line: line.to_owned(), ..Command::default() });
    assert_eq!(step.task.solution[2], exec("del /a"));
    let expected = Condition {
        exec: Some("get / --prefix".to_owned()),
        node: Some("1".to_owned()),
        stdout: Some("/a/b\n2\n".to_owned()),
        ..Condition::default()
    };
    assert_eq!(step.task.goals[0].when, expected);
    let prediction = step.task.predict.as_ref().unwrap();
    assert_eq!(prediction.right, 1);
    assert_eq!(prediction.why, [Text::Plain("Keys are flat.".into())]);
    let Text::Buttons(buttons) = &step.text[1] else { panic!("{:?}", step.text) };
    assert_eq!(buttons[1], ("put /a/b 2".to_owned(), vec![exec("put /a/b 2")]));
    assert_eq!(step.after.len(), 1);
}

#[test]
fn html_is_shown_as_text() {
    let lesson = read(LESSON).unwrap();
    let Text::Element(name, children) = &lesson.intro[0] else { panic!("{lesson:?}") };
    assert_eq!(name, "p");
    assert_eq!(children[2], Text::Plain(", a <b>tag</b> and ".to_owned()));
    let block =
        read(&LESSON.replace("An introduction", "<script>alert(1)</script>\n\nAn")).unwrap();
    let script = Text::Plain("<script>alert(1)</script>\n".to_owned());
    assert_eq!(block.intro[0], Text::Element("p".to_owned(), vec![script]));
}

#[test]
fn every_error_has_a_line_number_and_a_suggested_fix() {
    let errors = errors_after_edit(|it| it.replace("#| goal:", "#| gaol:"));
    assert_eq!(errors.len(), 2, "{errors:?}");
    assert_eq!(errors[0], "17: `goal` is missing");
    assert!(errors[1].starts_with("21: there is no option `gaol`; the options are step,"));

    let errors = errors_after_edit(|it| it.replace("{crash: follower}", "{crash: mayor}"));
    assert!(errors[0].starts_with("19: `do` takes for this action {crash: leader}"), "{errors:?}");

    let errors = errors_after_edit(|it| it.replace("stdout:", "prints_out:"));
    assert!(errors[0].contains("unknown field `prints_out`"), "{errors:?}");
    assert!(errors[0].starts_with("21: `goal` takes"), "{errors:?}");

    let errors = errors_after_edit(|it| it.replace("hint: Look", "hint: `get`: look"));
    assert!(errors[0].starts_with("23: this is not valid YAML"), "{errors:?}");
    assert!(errors[0].contains("quote a string"), "{errors:?}");

    let errors = errors_after_edit(|it| it.replace("https://etcd.io", "javascript:alert(1)"));
    assert_eq!(
        errors,
        [format!(
            "6: {}",
            "a link leads to https://…, or within the page: \
                                         #lesson=NAME&step=NAME"
        )]
    );
}

#[test]
fn missing_parts_of_a_lesson_are_reported() {
    let errors = read("Hello.").unwrap_err();
    assert!(errors[0].message.starts_with("a lesson begins with `---`"), "{errors:?}");
    let errors = errors_after_edit(|it| it.replace("There are no folders.", ""));
    assert_eq!(errors, ["8: after the block, explain what the learner has seen"]);
    let errors = errors_after_edit(|it| it.replace("minutes: 5", "minutes: five"));
    assert_eq!(errors, ["3: `minutes` takes a number from 1 to 240, for example 10"]);
    let errors = errors_after_edit(|it| it + "\n## Flat keys\nText.\n## ?\nText.\n## Empty\n");
    assert!(errors[0].starts_with("30: there is another step flat-keys"), "{errors:?}");
    assert!(errors[1].starts_with("32: this heading gives no name"), "{errors:?}");
    assert!(errors[2].starts_with("34: write the text"), "{errors:?}");
    let nested = errors_after_edit(|it| it.replace("An intro", &(">".repeat(5_000) + " An intro")));
    assert!(nested[0].contains("nested too deeply"), "{nested:?}");
}

#[test]
fn a_reading_step_has_an_id_and_does_not_count_towards_progress() {
    let block = "```coracle\n#| step: look\n#| do: put a 1\n```";
    let lesson = read(&format!("{LESSON}## Why etcd?\nText.\n## Look\nText.\n{block}")).unwrap();
    assert_eq!([&lesson.steps[1].id, &lesson.steps[2].id], ["why-etcd", "look"]);
    assert_eq!(lesson.steps[2].task.scene.len(), 1);
    assert_eq!(Entry::new("keys", &lesson).steps.len(), 1);
}

#[test]
fn an_image_needs_alt_text_and_a_safe_url() {
    let with = |image: &str| read(&LESSON.replace("An introduction", &format!("{image}\n\nAn")));
    for address in ["https://a.example/b.png", "../b.svg", "data:image/png;base64,AA=="] {
        let image = Text::Image(address.into(), "A log".into());
        let intro = with(&format!("![A *log*]({address})")).unwrap().intro;
        assert_eq!(intro[0], Text::Element("p".into(), vec![image]));
    }
    for address in ["", "http://a.example/b", "javascript:f", "data:text/html,a", "//a", "/\\a"] {
        let errors = with(&format!("![A log]({address})")).unwrap_err();
        assert!(errors[0].message.starts_with("the address of an image"), "{address}");
    }
    assert!(with("![](a.png)").unwrap_err()[0].message.contains("cannot see"));
}

#[test]
fn exercise_requires_starter_code_and_supported_faults() {
    let step = "## Lock\nWrite it.\n```js start\nlet a;\n```\n```coracle\n#| step: lock\n\
                #| exercise: {checker: lock, faults: [client_crashes]}\n```\nDone.\n";
    let lesson = read(&format!("{LESSON}{step}")).unwrap();
    assert_eq!(lesson.steps[1].task.exercise.as_ref().unwrap().code, "let a;\n");
    assert_eq!(Entry::new("own", &lesson).steps.len(), 2);
    let with = |old, new| errors_after_edit(|lesson| lesson + &step.replace(old, new)).join("\n");
    assert!(with("js start", "js").contains("an exercise has one block"));
    assert!(with("client_crashes", "pauses").contains("use `fencing`"));
    let cache_with = |fault| with("lock, faults: [client_crashes]", fault);
    assert!(cache_with("cache, faults: [conflicts]").contains("conflicts only with"));
    assert!(cache_with("cache, faults: [restarts]").contains("restarts only with"));
    assert!(with("checker: lock", "checker: mutex").contains("`registration`"));
    assert!(with("step: lock", "step: lock\n#| setup: {}").contains("no option `setup`"));
    assert!(with("#| exercise", "#| #").contains("needs the option `exercise"));
}

#[test]
fn takeaways_and_their_sketches_are_optional() {
    assert!(read(LESSON).unwrap().takeaways.is_empty());
    let with = |lines: &str| read(&LESSON.replacen("minutes:", &format!("{lines}\nminutes:"), 1));
    let lesson = with("takeaways: [Keys are *flat*., Ranges.]\nsketches: [keys]").unwrap();
    let texts: Vec<_> = lesson.takeaways.iter().map(|it| plain_text(it)).collect();
    assert_eq!(texts, ["Keys are flat.", "Ranges."]);
    assert_eq!(lesson.sketches, [Sketch::Keys]);
    assert!(with("sketches: [cat]").unwrap_err()[0].message.contains("`timer`, `majority`"));
}

#[test]
fn discovery_step_has_no_explicit_goals() {
    let with = |options: &str| {
        let block = format!("```coracle\n#| step: s\n{options}\n```");
        read(&format!("---\ntitle: T\nminutes: 1\nabout: A.\n---\n## Q?\nDo.\n{block}\nDone.\n"))
    };
    let task = with("#| discover: timeouts").unwrap().steps.remove(0).task;
    assert_eq!(
        (task.discovery, task.is_solvable()),
        (Some(crate::lesson::Discovery::Timeouts), false)
    );
    assert!(
        with("#| discover: luck").unwrap_err()[0].message.contains("`timeouts` or `majorities`")
    );
    let with_goal = with("#| discover: timeouts\n#| goal: {say: A., up: 3}").unwrap_err();
    assert!(with_goal[0].message.contains("there is no option `goal`"));
}

#[test]
fn snapshot_commands_of_format_1_keep_their_meaning() {
    let commands = [
        ("snapshot save a.db", " --consistency=s"),
        ("etcdctl --endpoints node1:2379 snapshot save a.db", " --consistency=s"),
        ("etcdutl --data-dir new snapshot restore a.db", " --bump-revision=0"),
        ("snapshot restore a.db --bump-revision 9 --mark-compacted", ""),
        ("put snapshot save", ""),
    ];
    for (line, flag) in commands {
        for (format, expected) in [(1, format!("{line}{flag}")), (2, line.to_owned())] {
            let text = LESSON.replace("minutes: 5", &format!("minutes: 5\nformat: {format}"));
            let lesson = read(&text.replace("{crash: follower}", line)).unwrap();
            let command = Command { line: expected, ..Command::default() };
            assert_eq!(lesson.steps[0].task.scene, [Instruction::Exec(command)]);
        }
    }
}
