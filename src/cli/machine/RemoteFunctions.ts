/** Functions that run on a machine, whose own Shoal may be older or missing. `evaluate` sends their source
 * text, so each one may use only its parameters and JavaScript's globals. */
/* oxlint-disable effecttsgo/global-timers, effecttsgo/new-promise */
import type Process from "node:process"
import { quote } from "../../contract/Scripts.ts"
import type { Endpoint } from "../../library/settings/Endpoint.ts"
import { configFile } from "../service/SystemdUnits.ts"

type RemoteFunction<Input> = (input: Input, process: typeof Process) => void

/** Returns a script that calls `run` with the Node.js executable at `node`. */
export const evaluate = <Input>(
  name: string,
  node: string,
  run: RemoteFunction<Input>,
  input: NoInfer<Input>
): string => {
  const code = `(${String(run)})(JSON.parse(process.argv[1]), process)`
  return `# ${name}\n${[node, "-e", code, JSON.stringify(input)].map(quote).join(" ")}`
}

/** Stands in for a node that is not running yet. If it is running, it answers the probes itself. */
export const listen: RemoteFunction<readonly [gossip: Endpoint, ...Array<Endpoint>]> = (addresses, process) => {
  const [{ host, port }] = addresses
  const udp = process.getBuiltinModule("node:dgram").createSocket(host.includes(":") ? "udp6" : "udp4")
  udp.on("message", (_, from) => udp.send("1", from.port, from.address)).bind(port, host)
  const net = process.getBuiltinModule("node:net")
  const servers = [udp, ...addresses.map((at) => net.createServer((socket) => socket.destroy()).listen(at))]
  const started = servers.map((server) =>
    process.getBuiltinModule("node:events").once(server, "listening").catch((error: NodeJS.ErrnoException) => {
      if (error.code !== "EADDRINUSE") process.stderr.write(error.message, () => process.exit(1))
      return error.code === "EADDRINUSE" || new Promise(() => {})
    })
  )
  void Promise.all(started).then(() => process.stdout.write("ready\n"))
  process.stdin.on("end", () => process.exit()).resume()
}

interface Probe extends Endpoint {
  readonly label: string
  /** Datagrams in base64. Without them, the probe opens a TCP connection. */
  readonly pings?: ReadonlyArray<string>
}

/** Prints the label of each probe that gets no answer within four seconds. Errors count as no answer. */
export const probe: RemoteFunction<ReadonlyArray<Probe>> = (probes, process) => {
  const answers = probes.map(({ host, label, pings, port }) =>
    new Promise<string>((done) => {
      setTimeout(() => done(`${label}\n`), 4000)
      const net = process.getBuiltinModule("node:net")
      const dgram = process.getBuiltinModule("node:dgram")
      if (pings === undefined) return void net.connect(port, host, () => done("")).on("error", () => {})
      const udp = dgram.createSocket(host.includes(":") ? "udp6" : "udp4", () => done("")).on("error", () => {})
      pings.forEach((ping, at) => setTimeout(() => udp.send(Buffer.from(ping, "base64"), port, host), at * 700))
    })
  )
  void Promise.all(answers).then((lines) => process.stdout.write(lines.join(""), () => process.exit()))
}

interface SeedChange {
  readonly add: ReadonlyArray<string>
  readonly remove: ReadonlyArray<string>
}

const editSeeds: RemoteFunction<SeedChange & { readonly file: string }> = ({ add, file, remove }, process) => {
  const fs = process.getBuiltinModule("node:fs")
  const settings = JSON.parse(fs.readFileSync(file, "utf8")) as { join?: string | ReadonlyArray<string> }
  settings.join = [...new Set([settings.join ?? [], add].flat())].filter((seed) => !remove.includes(seed)).slice(-64)
  fs.writeFileSync(`${file}.new`, `${JSON.stringify(settings, null, 2)}\n`, { mode: 0o600, flush: true })
  fs.renameSync(`${file}.new`, file)
}

/** Returns a script that edits the seeds that the node uses at its next start. The node keeps running. */
export const changeSeeds = (node: string, change: SeedChange): string =>
  evaluate("seeds", node, editSeeds, { ...change, file: configFile })
