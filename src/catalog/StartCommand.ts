/** Checks how a new version starts: whether every node can run its command, and whether the command has changed. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as FeatureLevel from "../cluster/state/FeatureLevel.ts"
import * as Launch from "../functions/Launch.ts"
import * as Manifest from "../functions/Manifest.ts"
import type { Bundles } from "./Bundles.ts"
import { Invalid } from "./CatalogRpc.ts"
import * as CatalogState from "./CatalogState.ts"
import { type Dependencies, expand } from "./ExtractedAssets.ts"
import * as FeatureGate from "./FeatureGate.ts"

const Text = Schema.optionalKey(Schema.String)
const Start = Schema.Struct({
  entry: Text,
  cwd: Text,
  script: Text,
  label: Text,
  command: Schema.optionalKey(Schema.Union([Schema.String, Schema.Array(Schema.String)]))
})
type Start = typeof Start.Type

const decode = Schema.decodeUnknownOption(Schema.fromJsonString(Start))

/** Reads the start of a process from its launch file. Returns undefined for the other runtimes, and for a bundle that
 * cannot be read, which the startup check reports. */
const read = Effect.fnUntraced(function*(bundles: Bundles, digest: string) {
  yield* bundles.ensure(digest)
  const stored = yield* bundles.index(digest)
  if (stored?.entry !== Launch.fileName) return undefined
  const index = Result.getOrUndefined(yield* expand(bundles, stored))
  const decoder = new TextDecoder()
  let text = ""
  for (const [part, start, length] of index?.files.find(({ path }) => path === Launch.fileName)?.slices ?? []) {
    const bytes = Option.getOrUndefined(yield* bundles.parts.blobs.read(index?.parts[part]?.digest ?? ""))
    text += decoder.decode(bytes?.subarray(start, start + length), { stream: true })
  }
  return Option.getOrUndefined(decode(text))
}, Effect.orElseSucceed(() => undefined))

/** Formats a command so that two ways of running the same module compare as equal. */
const format = ({ command, cwd = "", entry, label, script }: Start): string | undefined =>
  entry === undefined
    ? label ?? script ?? (typeof command === "object" ? command.join(" ") : command)
    : `node ${entry.startsWith(`${cwd}/`) ? entry.slice(cwd.length + 1) : entry}`

/** Fails if some nodes cannot run the bundle's command. Returns a warning if the live version runs another one, or if a
 * process was requested and the bundle has no command. */
export const check = Effect.fnUntraced(
  function*(
    { bundles, recordStore, peers }: Pick<Dependencies, "bundles" | "recordStore" | "peers">,
    { bundle: digest, name, options }: Pick<Manifest.Manifest, "bundle" | "name" | "options">
  ) {
    const next = yield* read(bundles, digest)
    if (next === undefined && options?.runtime === "process") {
      return [
        `${name} runs in a worker thread, because "runtime": "process" has no effect on a prebuilt module. ` +
        "To run it as a process, deploy its source with `shoal deploy --runtime process` or `Deploy.file`"
      ]
    }
    if (next?.script !== undefined && next.entry === undefined && next.command === undefined) {
      const gate = FeatureGate.check(
        { view: yield* peers.view, state: recordStore.state },
        FeatureLevel.v2,
        "running a start script"
      )
      if (Result.isFailure(gate)) return yield* new Invalid({ detail: gate.failure.message })
    }
    const record = CatalogState.get(recordStore.state, name)
    const version = record && CatalogState.current(record, Manifest.live)?.version
    const live = record?.versions.find(({ manifest }) => manifest.version === version)?.manifest
    if (live === undefined || live.bundle === digest) return []
    const previous = live.options?.runtime === "process" ? yield* read(bundles, live.bundle) : {}
    const [before, after] = [previous && format(previous), next && format(next)]
    if (previous === undefined || before === after) return []
    // Shoal moves a handler between runtimes as its needs change, which is not a change of command.
    const isDeclared = [previous, next].some((start) => (start?.script ?? start?.command) !== undefined)
    if (!isDeclared && (before === undefined || after === undefined)) return []
    const describe = (command: string | undefined): string => command === undefined ? "no command" : `\`${command}\``
    return [
      `${name} now runs ${describe(after)}, but the previous version ran ${describe(before)}. ` +
      `If that was a mistake, run \`shoal rollback ${name}\` and set "main" or "command" in function.json`
    ]
  }
)
