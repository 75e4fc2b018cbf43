// Opens the story from raft.html. `raft.html?projector#election` selects a layout and a stop.

location.replace(`./${location.search}#lesson=raft&step=${location.hash.slice(1)}`);
