//! Icons. Each is a single path in the colour of the surrounding text.

use yew::prelude::*;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Icon {
    Play,
    Pause,
    StepBack,
    StepEvent,
    StepMessage,
    Restart,
    Save,
    Open,
    Share,
    Minus,
    Expand,
    Shrink,
    Sun,
    Moon,
    Auto,
    Heal,
    Plus,
    Close,
    Projector,
    Up,
    Down,
    Tools,
    Back,
    Forward,
    Right,
    Check,
    Hint,
    Power,
    Cut,
    More,
    Crown,
    Write,
    Read,
    List,
    Table,
    Book,
    Link,
}

impl Icon {
    fn path(self) -> &'static str {
        match self {
            Icon::Play => "M6 4l13 8-13 8z",
            Icon::Pause => "M8.3 5.3v13.4M15.7 5.3v13.4",
            Icon::StepBack => "M19 5l-9 7 9 7zM5 5v14",
            Icon::StepEvent => "M5 5l9 7-9 7zM19 5v14",
            Icon::StepMessage => "M3 6h18v12H3zM3 7l9 7 9-7",
            Icon::Restart => "M4.2 12a7.8 7.8 0 1 0 2.6-5.7L4.2 8.7M4.2 3.7v5h5",
            Icon::Share => "M12 15V3.5M7.5 8L12 3.5 16.5 8M4.5 12.5v8h15v-8",
            Icon::Minus => "M5 12h14",
            Icon::Expand => "M14 4h6v6M20 4l-6 6M10 20H4v-6M4 20l6-6",
            Icon::Shrink => "M20 10h-6V4M14 10l6-6M4 14h6v6M10 14l-6 6",
            Icon::Save => "M12 3v12M7 10l5 5 5-5M4 20h16",
            Icon::Open => "M12 16V4M7 9l5-5 5 5M4 20h16",
            Icon::Sun => {
                "M12 8a4 4 0 1 0 0 8 4 4 0 0 0 0-8M12 2v2M12 20v2M2 12h2M20 12h2M5 5l1.5 1.5\
                 M17.5 17.5L19 19M5 19l1.5-1.5M17.5 6.5L19 5"
            }
            Icon::Moon => "M20 14.5A8 8 0 0 1 9.5 4a8 8 0 1 0 10.5 10.5z",
            Icon::Auto => "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18v18M12 8h6M12 12h8M12 16h6",
            Icon::Heal => {
                "M7.5 12h9M7.5 12a2.6 2.6 0 1 1-5.2 0 2.6 2.6 0 0 1 5.2 0\
                 M21.7 12a2.6 2.6 0 1 1-5.2 0 2.6 2.6 0 0 1 5.2 0"
            }
            Icon::Plus => "M12 5v14M5 12h14",
            Icon::Close => "M6 6l12 12M18 6L6 18",
            Icon::Projector => "M3 4h18M5 4v11h14V4M12 15v3M8 21l4-3 4 3",
            Icon::Up => "M6 15l6-6 6 6",
            Icon::Down => "M6 9l6 6 6-6",
            Icon::Tools => "M4 7h9M17 7h3M15 4v6M4 17h3M11 17h9M9 14v6",
            Icon::Back => "M19.5 12h-15M10.5 6l-6 6 6 6",
            Icon::Forward => "M4.5 12h15M13.5 6l6 6-6 6",
            Icon::Right => "M9 5.3l6.7 6.7L9 18.7",
            Icon::Check => "M4.5 12.7l4.8 4.6L19.5 6.7",
            Icon::Hint => "M9 20.7h6M9 17c0-2.7-3-3.5-3-7.5a6 6 0 0 1 12 0c0 4-3 4.8-3 7.5z",
            Icon::Power => "M12 3v9M6.9 6.3a7.8 7.8 0 1 0 10.2 0",
            Icon::Cut => "M2.3 12h5.2M16.5 12h5.2M14.3 4.5l-4.6 15",
            Icon::More => {
                "M4.3 11.2a.8 .8 0 1 0 .01 0M12 11.2a.8 .8 0 1 0 .01 0M19.7 11.2a.8 .8 0 1 0 .01 0"
            }
            Icon::Crown => "M5 18L3 7l5.5 4L12 5l3.5 6L21 7l-2 11z",
            Icon::List => "M4 6h.6M4 12h.6M4 18h.6M9.5 6H20M9.5 12H20M9.5 18H20",
            Icon::Table => "M3.5 4.5h17v15h-17zM3.5 10h17M10 4.5v15",
            Icon::Book => {
                "M12 6.3C9.8 4.5 6.8 4.2 3 4.5v14.3c3.8-.3 6.8 0 9 1.8 2.2-1.8 5.2-2.1 9-1.8V4.5\
                 c-3.8-.3-6.8 0-9 1.8v14.3"
            }
            Icon::Link => {
                "M9.8 14.2l4.4-4.4M10.8 6.8L12.6 5a4.5 4.5 0 0 1 6.4 6.4l-1.8 1.8\
                 M13.2 17.2L11.4 19A4.5 4.5 0 0 1 5 12.6l1.8-1.8"
            }
            Icon::Write => "M3.7 20.3l1.1-4.5L16.5 4 20 7.5 8.2 19.2z",
            Icon::Read => {
                "M2.3 12S6 5.3 12 5.3s9.7 6.7 9.7 6.7-3.7 6.7-9.7 6.7S2.3 12 2.3 12z\
                 M12 9.5a2.5 2.5 0 1 0 0 5 2.5 2.5 0 0 0 0-5"
            }
        }
    }
}

/// Renders an icon as inline SVG.
pub fn icon(icon: Icon) -> Html {
    html! {
        <svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><path d={icon.path()} /></svg>
    }
}
