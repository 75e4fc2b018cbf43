sixth:
  wrong:
    - [stop node1 node2 node3, wipe node1 node2 node3]
    - [stop node1 node2 node3, wipe node1 node2 node3, start node1 node2 node3]
