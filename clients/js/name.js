// How a caller tells a Durable Object its name, which an instance that was woken by ID lacks.

/** The object's name, percent-encoded. */
export const NAME_HEADER = "x-coracle-name";

/** The name of the store that has no name in its address. */
export const DEFAULT_STORE = "member-1";
