/** The settings of a volume, and their defaults. PURE. */
import * as Schema from "effect/Schema"

const between = (minimum: number, maximum: number, message: string) =>
  Schema.optionalKey(Schema.Int.check(Schema.isBetween({ minimum, maximum }, { message: `expected ${message}` })))

export const Settings = Schema.Struct({
  /** The time between scheduled snapshots. */
  intervalMs: between(60_000, 7 * 86_400_000, "1 minute to 7 days"),
  /** A larger volume still works, but gets no snapshots. */
  maxBytes: between(2 ** 20, 2 ** 40, "1 MiB to 1 TiB"),
  /** How long a snapshot may pause the app. With 0, it never does. */
  maxPauseMs: between(0, 10_000, "0 to 10 seconds"),
  /** Whether the app stops while its release command runs. By default, it does unless it has several instances. */
  stopsForRelease: Schema.optionalKey(Schema.Boolean)
})
export type Settings = typeof Settings.Type

const defaults = { intervalMs: 3_600_000, maxBytes: 2 ** 40, maxPauseMs: 2000 }

export const of = ({ settings }: { readonly settings?: Settings | undefined }): Settings & typeof defaults => ({
  ...defaults,
  ...settings
})

/** The size limit also bounds the number of files, each of which costs time and memory. */
export const maxFiles = (maxBytes: number): number =>
  Math.min(1_000_000, Math.max(100_000, Math.floor(maxBytes / 8192)))

export const formatSize = (bytes: number): string =>
  bytes < 2 ** 30 ? `${Math.ceil(bytes / 2 ** 20)} MiB` : `${Number((bytes / 2 ** 30).toFixed(2))} GiB`
