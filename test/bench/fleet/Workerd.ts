/** Runs functions in workerd, as a baseline. Each is an isolate, and all share one thread. */
import { execFileSync, spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { createInterface } from "node:readline"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Fleet from "./Fleet.ts"

const version = "1.20261211.1"
const compatibilityDate = "2026-11-01"

/** The package `workerd` selects this one in an install script. */
const packageName = `@cloudflare/workerd-linux-${process.arch === "x64" ? "64" : process.arch}`
const folder = Path.resolve(import.meta.dirname, `../../../node_modules/.cache/workerd-${version}`)
const binary = Path.join(folder, "node_modules", packageName, "bin/workerd")

const router = `export default {
  fetch: (request, env) => env[new URL(request.url).pathname.split("/")[2]].fetch(request)
}`

/** Installs workerd outside the source tree, unless it is already there. */
export const install = (): void => {
  if (Fs.existsSync(binary)) return
  const flags = ["--prefix", folder, "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"]
  execFileSync("npm", ["install", ...flags, `${packageName}@${version}`], { stdio: ["ignore", "inherit", "inherit"] })
}

export interface Options {
  /** Gives each function its own port, from that of the node on. */
  readonly hasPorts?: boolean
  /** Binds the server on the port of `node` as `STORE`. The module `entry` imports each function as `handler`. */
  readonly store?: { readonly node: number; readonly entry: string }
}

const toService = (name: string, modules: Readonly<Record<string, string>>, targets: ReadonlyArray<string>): string => {
  const files = Object.entries(modules).map(([module, file]) => `(name = "${module}", esModule = embed "${file}.js")`)
  const bindings = targets.map((target) => `(name = "${target}", service = "${target}")`)
  return `(name = "${name}", worker = (
    modules = [${files.join(", ")}],
    compatibilityDate = "${compatibilityDate}",
    bindings = [${bindings.join(", ")}]))`
}

const toServices = (names: ReadonlyArray<string>, store: Options["store"]): ReadonlyArray<string> => {
  const routing = toService("router", { main: "router" }, names)
  if (store === undefined) return [routing, ...names.map((name) => toService(name, { main: name }, []))]

  const bridge = `(name = "STORE", external = (address = "${new URL(Fleet.urlOf(store.node)).host}", http = ()))`
  return [routing, bridge, ...names.map((name) => toService(name, { main: "entry", handler: name }, ["STORE"]))]
}

const toSocket = (service: string, node: number): string =>
  `(name = "${service}", address = "${new URL(Fleet.urlOf(node)).host}", http = (), service = "${service}")`

/** Serves the functions behind a routing Worker on the port of the node with the index `node`, and returns the process
 * ID. */
export const start = async (
  node: number,
  functions: ReadonlyMap<string, string>,
  { hasPorts = false, store }: Options = {}
): Promise<number> => {
  const directory = Path.join(Fleet.scratch, `workerd${node}`)
  const names = [...functions.keys()]
  const config = `using Workerd = import "/workerd/workerd.capnp";
    const config :Workerd.Config = (
      sockets = [${(hasPorts ? names : ["router"]).map((name, at) => toSocket(name, node + at)).join(", ")}],
      services = [${toServices(names, store).join(", ")}]);`
  Fs.mkdirSync(directory)
  const files = new Map(functions).set("router", router).set("entry", store?.entry ?? "")
  for (const [name, code] of files) Fs.writeFileSync(`${directory}/${name}.js`, code)
  Fs.writeFileSync(`${directory}/config.capnp`, config)
  const { pid, stderr, stdout } = spawn(binary, ["serve", "config.capnp"], { cwd: directory })
  for (const input of [stdout, stderr]) {
    createInterface({ input }).on(
      "line",
      (line) => line.startsWith("Listening on") || process.stderr.write(`${line}\n`)
    )
  }
  if (pid === undefined) throw new Error(`cannot start ${binary}`)
  await waitUntil(
    "workerd listens",
    async () => (await Fleet.request(node, `/function/${names[0]}?kind=plain`)).status !== 0
  )
  return pid
}
