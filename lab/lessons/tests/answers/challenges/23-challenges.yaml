# Model-written and model-labelled. The wrong answers are near misses.
elect-three:
  right:
    - [crash-1, crash-2, restart-1]
    - [crash-2, write-3, crash-1, restart-2]
    - [crash-2, crash-1, restart-2]
    - [crash-1, restart-1, crash-2]
    - [crash-2, write-1, crash-1, restart-2]
  wrong:
    - [crash-1, wait]
    - [crash-2, write-1, restart-2]
    - [crash-1, crash-2, wait]
no-majority:
  right:
    - [cut-1-3, cut-1-4, cut-2-3, cut-2-4]
    - [cut-1-2, cut-3-4, cut-1-3, cut-2-4]
    - [cut-1-2, cut-1-3, cut-1-4, cut-2-3, cut-3-4]
  wrong:
    - [cut-1-2, cut-1-3, cut-1-4]
    - [cut-1-2, cut-1-3, cut-1-4, cut-2-3]
    - [cut-1-2, cut-3-4, wait]
ten-terms:
  right:
    - [hurry-2, isolate-2, isolate-3, isolate-4]
    - [crash-2, crash-3, crash-1, hurry-4, wait, wait]
    - [hurry-2, isolate-2, crash-3, crash-1]
  wrong:
    - [crash-1, crash-2, crash-3, wait, wait, wait, wait]
    - [isolate-2, isolate-3, wait, wait, wait]
    - [crash-2, crash-3, crash-4, crash-5, crash-1, wait]
stale-read:
  right:
    - [isolate-3, write-1, peek-3]
    - [isolate-1, write-2, peek-1]
    - [crash-2, write-3, isolate-2, restart-2, peek-2]
  wrong:
    - [isolate-3, write-1, read-3]
    - [peek-3, write-1]
    - [write-1, isolate-3, peek-3]
delete-entry:
  right:
    - [isolate-1, write-1, mend]
    - [isolate-1, write-1, wait, wait, mend]
    - [isolate-1, write-1, write-2, mend]
  wrong:
    - [isolate-1, wait, wait, write-1, mend, wait]
    - [isolate-2, write-2, mend, wait]
    - [write-1, isolate-1, wait, mend, wait]
failed-write:
  right:
    - [crash-2, crash-3, write-1, restart-2, read-1]
    - [crash-3, crash-2, write-1, restart-3, wait, read-3]
    - [crash-2, crash-3, write-1, restart-2, restart-3, read-2]
  wrong:
    - [crash-2, write-1, read-1]
    - [crash-2, write-2, read-1]
    - [crash-2, crash-3, write-1, read-1]
two-holders:
  right:
    - [pause-ada, wait]
    - [pause-ada, crash-3]
    - [crash-1, pause-ada, wait]
  wrong:
    - [crash-ada, wait, wait]
    - [pause-bob, wait, wait]
    - [crash-1, crash-2, wait]
lose-write:
  right:
    - [write-1, crash-1, crash-2, crash-3, restart-1, restart-2, read-1]
    - [isolate-3, write-1, crash-1, crash-2, restart-2, mend, read-2]
    - [crash-3, write-1, crash-1, crash-2, restart-2, restart-3, read-3]
  wrong:
    - [write-1, crash-1, restart-1, read-1]
    - [write-1, crash-1, crash-2, restart-1, restart-2, read-1]
    - [isolate-3, write-1, read-3]
stale-leader:
  right:
    - [mend-2-4, mend-4-5, read-4]
    - [mend-2-5, mend-3-5, read-2]
    - [mend-4-5, mend-3-5, wait, read-5]
  wrong:
    - [mend-2-4, mend-2-5, read-4]
    - [mend-4-5, wait, read-4]
    - [mend-2-3, mend-4-5, read-5]
same-term:
  right:
    - [isolate-1, isolate-3, crash-2, restart-2, mend-1-2]
    - [isolate-1, crash-3, crash-2, restart-2, mend-1-2]
    - [isolate-1, crash-2, crash-3, restart-2, mend-1-2, wait]
  wrong:
    - [isolate-1, crash-3, isolate-2, restart-3, mend-1-3]
    - [isolate-1, crash-3, mend-1-2]
    - [isolate-1, crash-2, restart-2, mend-1-2]
    - [isolate-1, mend-1-2, mend-1-3]
