/** Starts a node as the releases of Shoal have left it: with the name, the folder and the program that served last.
 *
 * Job: the arguments of `shoal up` stay what they were on the day when somebody wrote them into a script; what has become of that node
 * since stands in its data folder. A higher release that served last takes over this process.
 * Boundary: a node that was launched by a release has all that from its launch. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SemVer from "effect/SemVer"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type process from "node:process"
import * as Policy from "../../deploy/source/Policy.ts"
import * as ClusterKey from "../../membership/ClusterKey.ts"
import * as PageAccess from "../gateway/PageAccess.ts"
import type { NodeConfig } from "../NodeConfig.ts"
import * as Arguments from "./infrastructure/Arguments.ts"
import * as Become from "./infrastructure/Become.ts"
import * as Launched from "./infrastructure/Launched.ts"
import * as Served from "./Served.ts"

/** Tells the program that takes over which one somebody installed here; it does not look for another one. */
const variable = "SHOAL_RESUMED"

const decode = Schema.decodeUnknownOption(Schema.fromJsonString(Launched.Home.fields.installed))

export interface Started {
  readonly program: Launched.Home["installed"]
  /** those of the command */
  readonly args: ReadonlyArray<string>
  readonly env: typeof process.env
  /** the socket for HTTP that was handed over to this process */
  readonly socket: number | undefined
}

const isHigher = (version: string, than: string): boolean =>
  Option.getOrElse(
    Option.zipWith(Policy.versionOf(version), Policy.versionOf(than), SemVer.isGreaterThan),
    () => false
  )

/** The node as its settings name it. */
const homeOf = ({ bind, data, dataDir, name, rpc }: NodeConfig, { args, env, program }: Started): Launched.Home => ({
  name,
  dataDir: Path.resolve(dataDir),
  args: [...Arguments.without(args, new Set(["key"]))],
  installed: Option.getOrElse(decode(env[variable]), () => program),
  ports: { bind: bind.port, rpc: rpc.port, data: data.port },
  pageToken: PageAccess.make()
})

/** Gives the reason where that fails. */
const becoming = async (
  config: NodeConfig,
  { args, env, program, socket }: Started,
  entry: string
): Promise<string> => {
  if (!Fs.existsSync(entry)) return `${entry} is not there`
  const key = config.keys?.[0]
  const isKept = socket !== undefined && await Become.hold(socket)()
  try {
    return Become.become({
      entry,
      args,
      env: {
        ...env,
        [variable]: JSON.stringify(program),
        ...(isKept ? Become.told : {}),
        ...(key === undefined ? {} : { SHOAL_KEY: ClusterKey.format(key) })
      }
    })
  } catch (cause) {
    return cause instanceof Error ? cause.message : String(cause)
  }
}

/** The settings with which the node runs, and the node that somebody started; does not return where another program takes over. */
export const resume = Effect.fnUntraced(function*<C extends NodeConfig>(
  config: C,
  started: Started
): Effect.fn.Return<{ readonly config: C; readonly home: Launched.Home; readonly launch?: string | undefined }> {
  const home = homeOf(config, started)
  const isResumed = started.env[variable] !== undefined
  Reflect.deleteProperty(started.env, variable)
  const served = yield* Effect.promise(() => Served.read(home.dataDir))
  if (served === undefined) return { config, home }
  const { dataDir, entry, launch, name, version } = served
  if (!isResumed && isHigher(version, started.program.version)) {
    const problem = yield* Effect.promise(() => becoming(config, started, entry))
    yield* Effect.annotateLogs(
      Effect.logWarning("cannot start the release that served last, starting the installed one"),
      {
        version,
        problem
      }
    )
  }
  return { config: { ...config, name, dataDir }, home, launch }
})
