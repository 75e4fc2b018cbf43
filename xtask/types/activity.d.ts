// Types for the console's charts and clients. crates/api/src/console/activity.rs describes them.

interface Gathered<T> {
  now_ms: number;
  is_restricted: boolean;
  members: { id: string; name: string; answer: T | null; error: string | null }[];
}

type Timing = [count: number, micros: number];
type Figures<Names extends string> = Record<Names, number>;

type Sample = Record<"reads" | "puts" | "deletes" | "txns" | "syncs", Timing> &
  Figures<"at_ms" | "millis" | "others" | "failed" | "read_bytes" | "written_bytes" | "cpu_us"> &
  Figures<"longest_us" | "lag" | "size" | "keys" | "watchers"> & {
    round_trips: [string, Timing][];
  };

interface Occurrence {
  at_ms: number;
  kind: string;
  text: string;
  deletion: { who: Who; prefix: string; keys: number; revision: number } | null;
}

interface Timeline {
  step_ms: number;
  samples: Sample[];
  events: Occurrence[];
}

/** A chart. Each of its lines has a value for the beginnings of some steps. */
interface Plot {
  title: string;
  format(value: number): string;
  lines: { name: string; values: Map<number, number> }[];
}

/** The time axis, in milliseconds. */
type Axis = Figures<"from" | "until" | "step">;

type Who = Record<"user" | "certificate" | "address", string>;
type Counts = Figures<"reads" | "read_bytes" | "writes" | "written_bytes" | "deleted_keys"> &
  Figures<"lists" | "others" | "failed" | "port">;
type Held = { who: Who; port: number; key: string | null };

interface RecordedClients {
  from_ms: number;
  until_ms: number;
  callers: [Who, Counts][];
  prefixes: [string, Counts][];
  is_estimate: boolean;
  watches: (Held & { is_range: boolean; sent_bytes: number; behind_seconds: number })[];
  leases: (Held & { id: string; at_ms: number })[];
  has_more_watches: boolean;
  has_more_leases: boolean;
}
