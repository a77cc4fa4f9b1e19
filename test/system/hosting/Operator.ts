/** An operator's computer with the installed CLI, and Debian machines with real systemd and sshd.
 *
 * `isolate` starts a script in its own mount and network namespaces, in which it calls `start`. */
import * as assert from "node:assert/strict"
import { execFile, spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { text } from "node:stream/consumers"
import * as Installed from "../../tools/Installed.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import { Load, source } from "../e2e/UpgradeLoad.ts"
import * as Debian from "./Debian.ts"

export const host = "shop.example.com"

export const isolate = async (script: string, args: ReadonlyArray<string>, signal: AbortSignal): Promise<void> => {
  using folder = Fs.mkdtempDisposableSync(Path.join(tmpdir(), "shoal-operator-"))
  await Debian.build()
  Installed.get()
  const main = [process.execPath, Path.join(import.meta.dirname, script), folder.path, ...args]
  const child = spawn("unshare", ["--mount", "--net", ...main], { signal, stdio: ["ignore", "inherit", "pipe"] })
  const [stderr, [code]] = await Promise.all([text(child.stderr), once(child, "close")])
  assert.equal(code, 0, stderr)
}

export const step = async <A>(name: string, work: () => Promise<A>): Promise<A> => {
  const start = performance.now()
  const result = await work()
  console.log(`${((performance.now() - start) / 1000).toFixed(1).padStart(6)} s  ${name}`)
  return result
}

/** Sends requests to each of `targets` during a change, and requires that none fails. */
export const underLoad = async <A>(targets: ReadonlyArray<Debian.Server>, change: () => Promise<A>): Promise<A> => {
  const loads = targets.map(({ address }) => new Load([`http://${address}`], 3, { host }))
  const answers = (counts: ReadonlyArray<number>) =>
    waitUntil("answers", () => loads.every((load, at) => load.answered > (counts[at] ?? 0) || load.losses.length > 0))
  const result = await answers([]).then(change)
    .then((result) => answers(loads.map(({ answered }) => answered + 3)).then(() => result))
    .finally(() => Promise.all(loads.map((load) => load.stop())))
  assert.deepEqual(loads.flatMap(({ losses }) => losses), [])
  console.log(`          ${loads.map(({ answered }) => answered).join(" + ")} requests, none failed`)
  return result
}

export interface Options {
  /** The CLI's entry point. */
  readonly cli?: string
  /** The name of the home directory, for a second operator. */
  readonly user?: string
}

export const start = async (folder: string, stack: AsyncDisposableStack) => {
  const network = stack.use(await Debian.network(folder, "10.0.0"))
  const mirror = Http.createServer(({ url = "" }, response) =>
    Fs.createReadStream(Path.join(network.mirror, url)).on("error", () => response.writeHead(404).end()).pipe(response)
  )
  mirror.listen(8000, network.address).unref()
  const envOf = (user = "operator") => ({
    PATH: `${folder}/bin:/usr/bin`,
    HOME: Path.join(folder, user),
    SHOAL_NODE_MIRROR: `http://${network.address}:8000`
  })

  /** Runs the CLI with the words of `command`. */
  const attempt = (command: string, { cli = Installed.get().bin, user }: Options = {}) => {
    const { promise, resolve } = Promise.withResolvers<{ code: unknown; stdout: string; output: string }>()
    const child = execFile(
      process.execPath,
      [cli, ...command.split(" ")],
      { cwd: folder, env: envOf(user) },
      (error, stdout, stderr) => resolve({ code: error?.code ?? 0, stdout, output: stderr + stdout })
    )
    return Object.assign(promise, { child })
  }

  const shoal = async (command: string, options?: Options): Promise<string> => {
    const { code, output } = await attempt(command, options)
    assert.equal(code, 0, `shoal ${command}:\n${output}`)
    return output
  }

  const refused = async (command: string, expected: RegExp, options?: Options): Promise<void> => {
    const { code, output } = await attempt(command, options)
    assert.match(output, expected)
    assert.notEqual(code, 0, output)
  }

  /** Boots a machine. Odd numbers run Debian 12, and even ones Debian 13. */
  const boot = async (number: number): Promise<Debian.Server> => {
    const server = await network.boot(number, number % 2 === 1 ? 12 : 13)
    // The test shows stderr only if it fails.
    stack.defer(async () => void process.stderr.write(await server.run("journalctl -q -n 30 -u shoal").catch(String)))
    return server
  }

  const deploy = (): Promise<string> => {
    Fs.writeFileSync(Path.join(folder, "shop.js"), source)
    return shoal(`deploy shop.js --domain ${host}`)
  }

  const healthy = (options?: Options) => waitUntil("doctor to pass", () => shoal("doctor", options), 2500)

  /** Rotates the cluster key, whose file the first `machine add` saved. */
  const rotateKey = async (): Promise<void> => {
    const saved = Path.join(envOf().HOME, ".config/shoal")
    const file = Path.join(saved, Fs.readdirSync(saved).find((name) => name.endsWith(".key")) ?? "")
    const fingerprints = async () => new Set((await shoal("key list")).match(/\b[\da-f]{16}\b/g))
    const before = await fingerprints()
    await shoal("key generate --out new.key")
    await shoal(`key install --from new.key --key-file ${file} --context default`)
    await shoal(`key use ${[...(await fingerprints()).difference(before)][0]}`)
    Fs.renameSync(Path.join(folder, "new.key"), file)
    for (const old of before) await shoal(`key remove ${old}`)
  }

  return { attempt, shoal, refused, boot, deploy, healthy, rotateKey, envOf }
}

export const settingsOf = async ({ run }: Debian.Server): Promise<Record<string, unknown>> =>
  JSON.parse(await run("cat /etc/shoal/node.json"))

export const processOf = ({ run }: Debian.Server): Promise<string> =>
  run("systemctl show --property=MainPID,ActiveState shoal")
