/** The entry points used by the build, knip and the dead-file rule. */

/** The library entry points. Their dependencies are not bundled. */
export const library = [
  "src/index.ts",
  "src/platform/deploy/index.ts",
  "src/sdk/kv/index.ts",
  "src/sdk/sql/index.ts",
  "src/sdk/workflow/plain/index.ts",
  "src/testing/index.ts"
]

/** The `bin` script, which loads `command` in both a checkout and the published package. */
export const launcher = "src/cli/shoal.js"

/** The CLI, bundled with its dependencies for fast startup. */
export const command = "src/cli/main.ts"

/** Process and worker entry points, bundled with their dependencies. */
export const executor = [
  "src/runtime/executor/HostMain.ts",
  "src/runtime/executor/SupervisorMain.ts",
  "src/runtime/executor/ProcessMain.ts",
  "src/runtime/executor/PreloadMain.ts",
  "src/runtime/executor/ScriptMain.ts",
  "src/runtime/executor/KvClientMain.ts",
  "src/runtime/executor/ScanMain.ts",
  "src/runtime/executor/SqlMain.ts",
  "src/runtime/executor/WatchdogMain.ts"
]
/** The entry points of a handler's instance. Every file that they load adds to each cold start, so they share no chunks
 * with the others, and `instanceRuntime` goes into one chunk with all its imports. */
export const instances = ["src/runtime/executor/WorkerMain.ts", "src/runtime/executor/SandboxMain.ts"]
export const instanceRuntime = /[\\/](?:HandlerRuntime|SandboxedHandler|ChildProcesses)\.ts$/
export const gateway = ["src/runtime/gateway/GatewayMain.ts"]
export const handlers = ["src/library/hooks/StarterMain.ts"]
/** The code that a deploy compiles into a project with routes, static files, workflows or queues. */
export const router = ["src/sdk/router/RouterMain.ts", "src/sdk/router/Pages.ts", "src/sdk/workflow/plain/PlainMain.ts"]
/** The program that compiles a project for workerd, and the code that it adds. */
export const workerd = ["CompileMain", "gate/GateMain", "launcher/LauncherMain"]
  .map((name) => `src/bundler/workerd/${name}.ts`)
export const jobs = ["src/platform/jobs/database/DatabaseMain.ts"]
export const kvThread = ["src/platform/kv/database/KvMain.ts"]
export const backups = ["src/platform/backup/offsite/FolderMain.ts"]

/** The dashboard, built into a single file. */
export const page = "src/platform/dashboard/DashboardMain.ts"

/** The scripts that build the package and the manual. They are not shipped. */
const scripts = ["BuildMain", "PackMain", "VendorHook", "docs/GenerateMain"].map((name) => `src/build/${name}.ts`)

const all = [library, command, page, executor, instances, gateway, handlers, router, workerd, jobs, kvThread, backups]

export const isEntry = (file: string): boolean => [...all, scripts].flat().includes(file)
