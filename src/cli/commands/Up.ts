/** `shoal up`: runs a node in this process and prints a line once it is ready.
 *
 * With --die-with-parent, the node also shuts down when stdin closes, so that it cannot outlive `shoal dev`. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as Result from "effect/Result"
import * as ConfigurationFile from "../../library/settings/ConfigurationFile.ts"
import * as KeySettings from "../../library/settings/KeySettings.ts"
import * as Interfaces from "../../os/net/Interfaces.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as NodeSettings from "../../platform/config/NodeSettings.ts"
import { fromNode, fromSettings, UsageError } from "../Failure.ts"
import * as KeyOption from "../input/KeyOption.ts"
import * as LogFormat from "../output/LogFormat.ts"
import { type Ready, Session } from "../Session.ts"

export interface UpFlags extends NodeSettings.Flags, KeyOption.Flags {
  readonly config: string | undefined
  readonly json: boolean
  readonly dieWithParent: boolean
}

/** Logs to stderr in logfmt. */
export const logger = Logger.layer([Logger.withConsoleError(LogFormat.logfmt)])

/** How long the node may take to shut down gracefully after its parent process exits. */
const orphanTimeout = "2 seconds"

export const up = Effect.fn("Up.up")(function*(flags: UpFlags) {
  const session = yield* Session
  const { env, home, hostname, version } = session
  const file = yield* configuration(flags.config ?? env["SHOAL_CONFIG"])
  const keys = yield* KeyOption.read(flags, env, file?.values)
  const resolved = NodeSettings.resolve({
    flags,
    env,
    file,
    hostname,
    addressOn: Interfaces.find,
    textOf: TextFile.readSync,
    home,
    version,
    keyed: keys.length > 0
  })
  if (Result.isFailure(resolved)) return yield* new UsageError({ message: resolved.failure })
  const hiddenPaths = KeySettings.privateFiles(flags, env, file)
  const config = { ...resolved.success, keys, hiddenPaths, program: { version, entry: session.entry } }
  yield* session.forget(["SHOAL_KEY"], flags.key !== undefined)
  const node = yield* session.loadNode(config.dataDir)
  yield* session.serving
  const fork = Effect.runForkWith(yield* Effect.context<never>())
  const announce = (event: "listening" | "ready") => (node: Ready) => {
    const line = flags.json ? Formatter.formatJson({ event, ...node, pid: session.pid }) : describe(node)
    if (flags.json || event === "ready") fork(session.print(`${line}\n`))
  }
  const running = Effect.andThen(
    KeyOption.inspect(flags, env, file?.values),
    node.run(config, announce("ready"), announce("listening"))
  ).pipe(
    Effect.mapError(fromNode(config.name)),
    Effect.provideService(References.MinimumLogLevel, NodeSettings.severities[config.logLevel]),
    Effect.provide(logger)
  )
  yield* flags.dieWithParent ? Effect.raceFirst(running, awaitParentExit(session)) : running
})

export const configuration = (path: string | undefined) => Effect.mapError(ConfigurationFile.read(path), fromSettings)

const describe = (ready: Ready): string =>
  `${ready.name} is ready: gossip ${ready.gossip}, http ${withScheme(ready.http)}` +
  (ready.public === undefined ? "" : `, public http://${ready.public}`) +
  (ready.publicTls === undefined ? "" : `, public https://${ready.publicTls}`)

const withScheme = (address: string): string => address.startsWith("http") ? address : `http://${address}`

const awaitParentExit = (session: Session["Service"]): Effect.Effect<void> =>
  Effect.andThen(
    session.parentGone,
    Effect.forkDetach(Effect.andThen(Effect.sleep(orphanTimeout), session.abandon))
  )
