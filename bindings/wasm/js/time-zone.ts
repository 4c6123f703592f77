// Conversion between instants and the wall clock of a session's time zone. Both are milliseconds since 1970.

import { failure } from "./error.js";

const DAY_MS = 86_400_000;
/** A POSIX zone without rules, such as `<+09>-09`. Its offset is west of UTC. */
const FIXED_ZONE = /^(?:<.*>|[a-z]*)([+-]?)(\d+(?::\d+){0,2})$/i;

const formats = new Map<string, Intl.DateTimeFormat>();

function toMilliseconds(sign: string | undefined, clock = "0"): number {
  const seconds = clock.split(":").reduce((sum, part, at) => sum + Number(part) * 60 ** (2 - at), 0);
  return (sign === "-" ? -seconds : seconds) * 1000;
}

function formatOf(timeZone: string): Intl.DateTimeFormat {
  try {
    if (!formats.has(timeZone))
      formats.set(timeZone, new Intl.DateTimeFormat("en", { timeZone, timeZoneName: "longOffset" }));
    return formats.get(timeZone)!;
  } catch {
    throw failure(
      "0A000",
      `converting a timestamp in the time zone "${timeZone}" is not supported`,
      "Use timestamptz.",
    );
  }
}

/** Returns how far the zone is east of UTC at an instant. */
function offsetAt(instant: number, zone: string): number {
  if (zone === "UTC" || Number.isNaN(new Date(instant).getTime())) return 0;
  const fixed = FIXED_ZONE.exec(zone);
  if (fixed) return -toMilliseconds(fixed[1], fixed[2]);
  const [, sign, clock] = /GMT([+-])([\d:]+)/.exec(formatOf(zone).format(instant)) ?? [];
  return toMilliseconds(sign, clock);
}

export function toWallClock(instant: number, zone: string): number {
  return instant + offsetAt(instant, zone);
}

/** As in PostgreSQL, a repeated time has the later offset, and a skipped time the earlier one. */
export function fromWallClock(clock: number, zone: string): number {
  const after = offsetAt(clock + DAY_MS, zone);
  return clock - (offsetAt(clock - after, zone) === after ? after : offsetAt(clock - DAY_MS, zone));
}
