/** The files nothing imports: where the package, the command and the executor processes begin.
 *
 * The build bundles them, knip and the dead-file rule start from them. */

/** Imported by users of the package; dependencies stay imports. */
export const library = ["src/index.ts", "src/testing/index.ts"]

/** The command as npm links it. It loads `command`, in a clone and in the package. */
export const launcher = "src/cli/shoal.js"

/** The command; bundled with its dependencies for a quick start. */
export const command = "src/cli/main.ts"

/** Started by path as a process or worker thread of its own, and bundled with its dependencies. */
export const executor = ["src/executor/HostMain.ts", "src/executor/WorkerMain.ts"]
export const gateway = ["src/gateway/GatewayMain.ts"]
export const handlers = ["src/hooks/StarterMain.ts"]

/** The page that every node serves, made into one file. */
export const page = "src/dashboard/DashboardMain.ts"

export const isEntry = (file: string): boolean =>
  [...library, command, ...executor, ...gateway, ...handlers, page].includes(file)
