//! The strings of the teachers' view. `docs/teaching.md` has the same lecture plan.

use super::course::LinkCard;
use super::{grading, homework};
use crate::icon::Icon;

pub(crate) const FOR_TEACHERS: &str = "For teachers";
pub(crate) const TAGLINE: &str = "All your class needs is a link.";
pub(crate) const GUIDE: &str = "The teacher’s guide";

pub(crate) const TITLE: &str = "Teach Raft on a real cluster.";
pub(crate) const ABOUT: &str = "Students need no account and install nothing. To share a step of \
                                a lesson, copy the link from the address bar. You can also embed \
                                a step in your own page, use the site offline, or upload it as a \
                                SCORM package.";
pub(crate) const MANUAL: &str = "Read the teacher’s guide";

pub(crate) const LECTURE: LinkCard = LinkCard {
    icon: Some(Icon::Projector),
    title: "Give a lecture",
    address: "#teach",
    description: "A 90-minute plan, with pictures large enough for a projector.",
    note: "",
};
pub(crate) const HOMEWORK: LinkCard = LinkCard {
    icon: Some(Icon::List),
    title: homework::SET_HOMEWORK,
    address: "class.html",
    description: "Pick steps, challenges and exercises, then send your class the link.",
    note: "",
};
pub(crate) const GRADE: LinkCard = LinkCard {
    icon: Some(Icon::Table),
    title: grading::GRADE,
    address: "class.html#grade",
    description: "Replay every submission in your browser, and export the results as CSV.",
    note: "",
};

pub(crate) const WRITE_LESSON: &str = "Write your own lesson";

pub(crate) const AFTER_LECTURE_HEADING: &str = "After the lecture";
pub(crate) const AFTER_LECTURE_INTRO: &str =
    "Each student hands in one file. Nothing is sent to a server.";

pub(crate) const DEMOS_HEADING: &str = "More demonstrations";
pub(crate) const DEMOS_INTRO: &str = "Press Alt+X to enlarge any lesson for a projector.";
pub(crate) const DEMONSTRATIONS: [LinkCard; 3] = [
    LinkCard {
        icon: None,
        title: "A split vote",
        address: "?projector#scenario=split-vote",
        description: "A guided scenario that pauses to explain each event.",
        note: "",
    },
    LinkCard {
        icon: None,
        title: "The laboratory",
        address: "?projector#laboratory",
        description: "Write, read, partition and heal. It keeps your cluster between visits.",
        note: "",
    },
    LinkCard {
        icon: None,
        title: "Compare stores",
        address: "#compare",
        description: "The differences between etcd, ZooKeeper and Consul in one table.",
        note: "",
    },
];

/// A part of the lecture.
pub(crate) struct LectureActivity {
    pub(crate) minutes: u32,
    pub(crate) title: &'static str,
    /// The activity's URL. Empty for the break.
    pub(crate) address: &'static str,
    pub(crate) task: &'static str,
}

pub(crate) const PLAN_INTRO: &str =
    "It takes 90 minutes and needs one laptop or phone per pair of students.";
pub(crate) const PLAN: [LectureActivity; 11] = [
    LectureActivity {
        minutes: 10,
        title: "The story, up to randomized timeouts",
        address: "?projector#lesson=raft",
        task: "Before each crash, ask what the other nodes can observe.",
    },
    LectureActivity {
        minutes: 10,
        title: "Two halves",
        address: "?projector#lesson=elections&step=halves",
        task: "Collect predictions. Ask why two majorities always share a node.",
    },
    LectureActivity {
        minutes: 10,
        title: "The story, from the log on",
        address: "?projector#lesson=raft&step=log",
        task: "Stop at the two leaders. Ask which of them can commit a write.",
    },
    LectureActivity {
        minutes: 5,
        title: "An outdated log",
        address: "?projector#lesson=raft-logs&step=old-log",
        task: "Ask the class what would be lost if this node won.",
    },
    LectureActivity {
        minutes: 10,
        title: "You are the node: votes",
        address: "class.html#node=vote&seed=1",
        task: "Work through two cases together. Pairs continue until they get five in a row.",
    },
    LectureActivity { minutes: 5, title: "Break", address: "", task: "" },
    LectureActivity {
        minutes: 10,
        title: "You are the node: entries",
        address: "class.html#node=append&seed=1",
        task: "Show the receiver’s rules in Figure 2. Pairs name the rule before they click.",
    },
    LectureActivity {
        minutes: 10,
        title: "Figure 8",
        address: "?projector#lesson=raft-logs&step=figure-8",
        task: "Show that an entry on a majority can still be replaced.",
    },
    LectureActivity {
        minutes: 5,
        title: "You are the node: commits",
        address: "class.html#node=commit&seed=1",
        task: "Pairs answer five questions on commits.",
    },
    LectureActivity {
        minutes: 10,
        title: "Elect node 3",
        address: "#lesson=challenges&step=elect-three",
        task: "Pairs search for the fewest moves. One pair explains its solution.",
    },
    LectureActivity {
        minutes: 5,
        title: "A write that times out",
        address: "?projector#lesson=writes&step=unknown",
        task: "Ask whether the client may retry it, then hand out the homework.",
    },
];
