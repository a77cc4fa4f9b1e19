/** The bundler's options and its result. */
import type { Launch } from "../contract/Launch.ts"
import type { Options as FunctionOptions } from "../contract/options/Options.ts"
import type * as AssetPack from "./AssetPack.ts"
import type { CopyFiles } from "./CopyFiles.ts"
import type { Problem } from "./Diagnostic.ts"
import type { Neighbors } from "./Neighbors.ts"
import type { Procfile } from "./Procfile.ts"
import type { HandlerType, Routing } from "./Routing.ts"
import type { Decision } from "./site/Decisions.ts"
import type { Choices } from "./workerd/Config.ts"
import type { Settings as WorkerdSettings } from "./workerd/Project.ts"

/** The modules that a deploy generates for a project that declares its handlers. None of them exists on disk. */
export interface Generated {
  /** The code of the entry module and the router, by path. */
  readonly code: ReadonlyMap<string, string>
  /** The generated module that stands in for each of a platform's own modules. */
  readonly aliases: ReadonlyMap<string, string>
  /** The handlers' modules. */
  readonly modules: ReadonlyArray<string>
  /** The source of each public file, by the path of its copy. */
  readonly copies?: ReadonlyMap<string, string | Uint8Array>
  /** The directory of those copies, if the gateway may serve them. */
  readonly served?: string
}

/** The handlers that will run and the files that will be public. */
export interface Plan {
  /** Describes a handler whose type is not declared. */
  readonly handler?: string
  readonly routes?: ReadonlyArray<{
    readonly trigger: string
    readonly type: HandlerType
    readonly file?: string | undefined
    readonly export?: string | undefined
    readonly blocked?: string | undefined
  }>
  /** The environment in Wrangler's configuration. */
  readonly environment?: string | undefined
  /** Describes each store of a Worker on workerd. */
  readonly stores?: ReadonlyArray<string>
  readonly public?: {
    readonly directory: string
    readonly files: ReadonlyArray<string>
    /** Why each of the other files is withheld. */
    readonly decisions: ReadonlyArray<Decision>
  }
}

export interface Options {
  /** Overrides the choice of runtime. */
  readonly runtime?: "worker" | "process" | "static" | undefined
  readonly command?: Launch["command"]
  readonly procfile?: Procfile | undefined
  /** Runs the entry file instead of the project's start script. */
  readonly start?: "entry" | undefined
  /** The shell lines of the release command and the background processes. Set if the function has either. */
  readonly tasks?: ReadonlyArray<string> | undefined
  /** The paths that the function's volume keeps, relative to its working directory. */
  readonly volumes?: ReadonlyArray<string> | undefined
  /** The paths whose changes the app can lose. */
  readonly disposable?: ReadonlyArray<string> | undefined
  /** Whether the function may consist of background processes alone. */
  readonly hasProcesses?: boolean
  /** The directory that contains the function's `function.json`, if any. */
  readonly directory?: string | undefined
  /** Packages to deploy in full instead of bundling them, even if they are not production dependencies. */
  readonly external?: ReadonlyArray<string>
  /** Extra files, directories and globs to include. */
  readonly files?: ReadonlyArray<string>
  /** The env files that `function.json` names. They are never part of a static site. */
  readonly envFiles?: ReadonlyArray<string>
  /** Set for a preview, an environment and `shoal dev`. */
  readonly copy?: CopyFiles | undefined
  /** The function's project. `privateFiles` lacks the env files that this deploy applies, and the function's own
   * files for other platforms. */
  readonly neighbors?: Neighbors | undefined
  /** The values of the function's variables that may lead to one of a workspace's documents. */
  readonly pathVariables?: ReadonlyArray<string>
  /** A directory whose files are served before the function is called. */
  readonly staticDirectory?: string | undefined
  /** Files, directories and globs to leave out. */
  readonly excluded?: ReadonlyArray<string>
  /** Limits the public files. Paths are relative to `directory`. */
  readonly visibility?: {
    /** The published directory, as `function.json` spells it. */
    readonly root?: string | undefined
    readonly public?: ReadonlyArray<string> | undefined
    readonly private?: ReadonlyArray<string> | undefined
  } | undefined
  readonly routing?: Routing | undefined
  /** Makes a Node.js function open the inspector on this port, with source maps that name the local files. */
  readonly inspectPort?: number | undefined
  /** Compiles a Cloudflare project for workerd. */
  readonly workerd?: {
    readonly settings: WorkerdSettings
    readonly choices?: Choices
    /** Set by `shoal dev`. */
    readonly isLocal?: boolean | undefined
    readonly isPreview?: boolean | undefined
    /** The key-value bindings that `function.json` declares. */
    readonly kv: ReadonlyArray<string>
    readonly onProgress?: (text: string) => void
  } | undefined
  /** Set by the bundler itself. */
  readonly generated?: Generated
}

export interface Bundled {
  readonly runtime: NonNullable<Options["runtime"]>
  /** Why the runtime was chosen, as a clause that can follow "because". */
  readonly reason: string
  /** Overrides the default function name, which is normally derived from the path. */
  readonly name?: string
  readonly entry: string
  readonly plan?: Plan
  /** Whether a module opens `inspectPort`. */
  readonly isDebuggable?: boolean
  /** Explains how to install the function's native packages for a platform that they do not support. */
  readonly adviseFor?: (platform: string) => string | undefined
  /** The directories of the packages that `adviseFor` considers. */
  readonly packages?: ReadonlyArray<string>
  /** The command that starts a process. Null if the function has only background processes. */
  readonly command?: string | null
  /** Whether the function starts through a shell script instead of an entry file. */
  readonly needsScripts?: boolean
  /** Whether a start script, a Procfile or a `command` starts the function. */
  readonly isStarted?: boolean
  /** Whether the project's start script runs, and does something other than run the entry file. */
  readonly overridesEntry?: boolean
  /** Why the project's start script cannot run, if the entry file was packed in its place. */
  readonly scriptProblem?: string
  /** Whether the handler exports a release step. */
  readonly hasRelease?: boolean
  /** The function options that refer to the packed files. */
  readonly options?: Pick<FunctionOptions, "hashedAssets" | "staticDirectory" | "workerd">
  /** The cluster settings that a Worker on workerd requires. */
  readonly worker?: {
    /** In Cloudflare's syntax. */
    readonly crons: ReadonlyArray<string>
    readonly kv: ReadonlyArray<string>
    /** The names of Wrangler's `vars`. */
    readonly vars: ReadonlyArray<string>
    readonly hasObjects: boolean
  }
  /** The deployed files that look like a database, relative to the app's working directory. */
  readonly databases?: ReadonlyArray<string>
  /** The worker bundle. Empty for the other runtimes. */
  readonly code: Uint8Array
  /** The code and its supporting files, packed for upload. Absent if `code` is all there is to upload. */
  readonly assets?: AssetPack.AssetPack
  /** Whether an app that was assigned to the process runtime would also run in a worker thread. */
  readonly worksInWorker?: boolean
  /** Whether such an app needs a package or an add-on that cannot be bundled. */
  readonly hasUnbundled?: boolean
  /** The kind of app, if it affects the defaults or the hints shown to the user. */
  readonly style?: "framework" | "server" | "spa" | undefined
  /** Environment variables that the framework needs. */
  readonly defaultEnv?: Readonly<Record<string, string>> | undefined
  /** The Node.js versions that the project supports. Absent if the node's Node.js does not run the function. */
  readonly nodeRange?: string | undefined
  /** The files and directories to watch for changes. */
  readonly inputs: ReadonlyArray<string>
  /** The paths that the code may name. Each is deployed if it exists. */
  readonly probes?: ReadonlyArray<string>
  /** Whether the result may depend on anything else, as a build command's does. */
  readonly hasUnknownInputs?: boolean
  /** Unresolved imports that may be optional. */
  readonly warnings: ReadonlyArray<Problem>
  /** Other warnings, as complete sentences. */
  readonly notices?: ReadonlyArray<string>
}
