/** Tests that the executor's features survive the sandbox, and that a sandbox leaves nothing behind. */
import { afterAll, assert, describe, it, onTestFinished } from "@effect/vitest"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Https from "node:https"
import * as Net from "node:net"
import * as Os from "node:os"
import * as Path from "node:path"
import type * as Executor from "../../../../src/contract/protocol/Executor.ts"
import * as ExecutorPool from "../../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Bubblewrap from "../../../../src/runtime/executor/sandbox/Bubblewrap.ts"
import { Sandbox } from "../../../../src/runtime/executor/sandbox/Sandbox.ts"
import * as Sandboxes from "../../../../src/runtime/executor/sandbox/Sandboxes.ts"
import * as Sockets from "../../../../src/runtime/executor/sandbox/Sockets.ts"
import * as SystemMounts from "../../../../src/runtime/executor/sandbox/SystemMounts.ts"
import { waitUntil } from "../../../tools/Waiting.ts"
import * as Apps from "../Apps.ts"
import * as Calls from "../Calls.ts"

const folder = Calls.folder()
afterAll(() => folder.remove())
const directory = (name: string) => Fs.mkdirSync(Path.join(folder.path, name)) ?? Path.join(folder.path, name)
const [cache, granted] = [directory("folders"), directory("granted")]
const isolation = {
  dataDir: folder.path,
  cgroup: false,
  grants: [{ function: "trusted", path: "/srv/uploads", source: granted, writable: true }],
  hidden: ["/usr/share/doc"]
}

const scratch = () => Fs.readdirSync(cache).filter((name) => name.startsWith("sandbox-"))

/** Counts the processes on the host that have `mark` among their arguments. */
const count = (mark: string): number =>
  Fs.readdirSync("/proc").filter((pid) => {
    try {
      return Fs.readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0")[0] === mark
    } catch {
      return false
    }
  }).length

const daemon = (mark: string) =>
  `(await import("node:child_process")).spawn("/bin/sleep", ["600"], { argv0: "${mark}", detached: true, stdio: "ignore" })`

const handler = (expression: string) => `import * as Fs from "node:fs"
  export default async () => { try { return new Response(String(${expression})) } catch (e) { return new Response(e.code) } }`

describe.runIf(process.platform === "linux")("With isolation", async () => {
  if (process.platform !== "linux") return
  const { profile } = await Sandboxes.open(isolation)
  const log = Calls.lines()
  const makePool = (changes = {}, spares = 0) =>
    ExecutorPool.make({
      spares,
      listenMs: 120_000,
      initTimeoutMs: 120_000,
      graceMs: 60_000,
      onLog: log.onLog,
      sandboxes: new Sandboxes.Sandboxes({ ...profile, ...changes })
    })
  const pool = makePool()
  afterAll(() => pool.close())

  const answer = async (spec: Executor.StartSpec, from = pool): Promise<string> => {
    const logged = log.seen.length
    const instance = await from.start(spec).catch((error: Error) => {
      error.message += log.seen.slice(logged).map(({ text }) => `\n${text}`).join("")
      throw error
    })
    const { body } = await Calls.call(instance, "/")
    await instance.stop("done")
    return body
  }

  const withAssets = (code: string, files: number) => {
    const assets = Object.fromEntries(Array.from({ length: files }, (_, at) => [`assets/${at}.txt`, `file ${at}`]))
    const spec = Apps.write(cache, {}, { ...assets, "lib/index.mjs": code })
    return { ...spec, bundlePath: Path.join(Path.dirname(spec.bundlePath), "lib/index.mjs") }
  }

  it("a handler gets a spare with its own assets, or a new sandbox if it has many", async () => {
    const own = makePool({}, 1)
    const code = handler(`Fs.readFileSync(__dirname + "/../assets/1.txt")`)
    for (const [files, start] of [[2, "prewarmed"], [300, "cold"]] as const) {
      await own.ready
      const instance = await own.start(withAssets(code, files))
      assert.deepStrictEqual([instance.start, (await Calls.call(instance, "/")).body], [start, "file 1"])
    }
    const before = scratch().length
    await own.close()
    assert.isAtLeast(before, 2)
    assert.isEmpty(scratch())
  })

  it("an app and a handler can write to /dev/stderr", async () => {
    const write = (text: string) => handler(`Fs.appendFileSync("/dev/stderr", "${text}\\n")`)
    const app = Apps.write(cache, { entry: "index.mjs" }, { "index.mjs": write("from an app") })
    for (
      const [spec, text] of [[app, "from an app"], [folder.write(write("from a handler")), "from a handler"]] as const
    ) {
      const instance = await pool.start(spec)
      assert.strictEqual((await Calls.call(instance, "/")).body, "undefined")
      await log.find(text)
      await instance.stop("done")
    }
  })

  it("a handler sees its bundle, but not the bundles beside it or a hidden system path", async () => {
    const spec = folder.write(handler(`[...Fs.readdirSync(__dirname), ...Fs.readdirSync("/usr/share/doc")]`))
    assert.strictEqual(await answer(spec), Path.basename(spec.bundlePath))
    assert.strictEqual(await answer(folder.write(handler(`Fs.chmodSync(__filename, 0o777)`))), "EROFS")
  })

  it("a private file in a system directory stays hidden when it is replaced, and its neighbors stay visible", async () => {
    const system = Fs.realpathSync(directory("system"))
    const at = (path: string) => Path.join(system, path)
    for (const path of ["etc/data", "etc/php", "crowded"]) Fs.mkdirSync(at(path), { recursive: true })
    const crowd = Array.from({ length: 101 }, (_, index) => `crowded/${index}`)
    for (const path of ["etc/key", "etc/data/key", "etc/data/token", "etc/php/ini", ...crowd]) {
      Fs.writeFileSync(at(path), path)
    }
    Fs.symlinkSync("php/ini", at("etc/ini"))
    Fs.symlinkSync("key", at("etc/link"))
    const hidden = ["etc/key", "etc/link", "etc/later", "etc/data", "etc/data/key", "crowded/0"].map(at)
    assert.deepStrictEqual(SystemMounts.planCovers([system], hidden).weak, [at("crowded/0")])
    const { args, covered } = SystemMounts.make([system], hidden)
    const own = makePool({ args: [...profile.args, ...args], covered })
    onTestFinished(() => own.close())
    const files = ["etc/key", "etc/link", "etc/later", "etc/data/token", "crowded/0", "etc/ini", "crowded/1"].map(at)
    const code = handler(`await Promise.all([
      ...${JSON.stringify(files)}.map((path) => Fs.promises.readFile(path, "utf8")),
      Fs.promises.writeFile("${at("etc/new")}", "")
    ].map((result) => result.catch(({ code }) => code)))`)
    const instance = await own.start(folder.write(code))
    const expected = "ENOENT,ENOENT,ENOENT,ENOENT,EACCES,etc/php/ini,crowded/1,EROFS"
    assert.strictEqual((await Calls.call(instance, "/")).body, expected)
    for (const name of ["etc/key", "etc/link", "etc/later"]) {
      Fs.writeFileSync(at("etc/next"), "a new key")
      Fs.renameSync(at("etc/next"), at(name))
    }
    assert.strictEqual((await Calls.call(instance, "/")).body, expected)
    assert.strictEqual(await answer(folder.write(code), own), expected)
  })

  it("only the named function gets a granted path, and starts only while the path exists", async () => {
    const spec = folder.write(handler(`Fs.writeFileSync("/srv/uploads/a", "saved")`))
    assert.strictEqual(await answer(spec), "ENOENT")
    await answer({ ...spec, name: "trusted" })
    assert.strictEqual(Fs.readFileSync(Path.join(granted, "a"), "utf8"), "saved")
    Fs.rmSync(granted, { recursive: true })
    const app = Apps.write(cache, { command: "true" })
    for (const each of [spec, app]) {
      assert.include(await answer({ ...each, name: "trusted" }).catch(String), "/srv/uploads is missing")
    }
    Fs.mkdirSync(granted)
    await answer({ ...spec, name: "trusted" })
    assert.isTrue(Fs.existsSync(Path.join(granted, "a")))
  })

  it("a writable grant inside a read-only one stays writable, whatever their order", async () => {
    const [outer, inner] = [directory("outer"), directory("outer/inner")]
    const spec = folder.write(handler(`Fs.writeFileSync("/srv/d/inner/a", "") ?? Fs.writeFileSync("/srv/d/a", "")`))
    const own = makePool({
      grants: [
        { function: spec.name, path: "/srv/d/inner", source: inner, writable: true },
        { function: spec.name, path: "/srv/d", source: outer, writable: false }
      ]
    })
    onTestFinished(() => own.close())
    assert.deepStrictEqual([await answer(spec, own), Fs.readdirSync(inner)], ["EROFS", ["a"]])
  })

  it.each(["/run/db", "/var/run/db"])(
    "a directory granted as %s has both names, and the user has its own",
    async (path) => {
      const source = directory(randomUUID())
      Fs.writeFileSync(Path.join(source, "socket"), "")
      const spec = folder.write(
        handler(
          `[Fs.readdirSync("/run/db"), Fs.readdirSync("/var/run/db"), (await import("node:os")).userInfo().username]`
        )
      )
      const own = makePool({ grants: [{ function: spec.name, path, source, writable: false }] })
      onTestFinished(() => own.close())
      assert.strictEqual(await answer(spec, own), `socket,socket,${Os.userInfo().username}`)
    }
  )

  it("each sandbox has its own /var/tmp", async () => {
    const spec = folder.write(handler(`[Fs.readdirSync("/var/tmp").includes("a"), Fs.writeFileSync("/var/tmp/a", "")]`))
    for (const _ of [1, 2]) assert.strictEqual(await answer(spec), "false,")
  })

  it.runIf(Fs.existsSync("/usr/bin/php"))("PHP can keep a session", async () => {
    const page = `<?php session_id("a"); session_start(); echo $_SESSION["n"] = ($_SESSION["n"] ?? 0) + 1;`
    const instance = await pool.start(Apps.write(cache, { command: "php -S $HOST:$PORT" }, { "index.php": page }))
    for (const count of ["1", "2"]) assert.strictEqual((await Calls.call(instance, "/")).body, count)
    await instance.stop("done")
  })

  it("process variables take effect inside, and unusable ones are ignored with a warning", async () => {
    const hour = handler("new Date(0).getHours()")
    const env = { TZ: "Asia/Tokyo", NODE_OPTIONS: "--nonsense", NODE_EXTRA_CA_CERTS: import.meta.filename }
    assert.strictEqual(await answer(folder.write(hour, { env })), "9")
    await log.find("--nonsense")
    await log.find("outside the sandbox")
  })

  it("a variable cannot add arguments to bubblewrap", async () => {
    const spec = Apps.write(cache, { script: "true" })
    assert.include(await answer({ ...spec, env: { A: "\0--bind\0/\0/host" } }).catch(String), "null character")
  })

  it.each(["handler", "app"])("no process outlives a %s, and a daemon does not delay its stop", async (kind) => {
    const mark = randomUUID()
    const code = `${daemon(mark)}\n${handler("1")}`
    const instance = await pool.start(
      kind === "handler" ? folder.write(code) : Apps.write(cache, { entry: "a.mjs" }, { "a.mjs": code }, 0o600)
    )
    assert.strictEqual(count(mark), 1)
    await instance.stop("done")
    await waitUntil("the daemon and the files are gone", async () => count(mark) === 0 && scratch().length === 0)
  })

  it("an app's memory limit covers processes that leave its group", async () => {
    const hog = "globalThis.kept = Buffer.alloc(3e8, 1); setInterval(() => {}, 1000)"
    const code = `(await import("node:child_process")).spawn(process.execPath, ["-e", "${hog}"], { detached: true })`
    const spec = Apps.write(cache, { entry: "a.mjs" }, { "a.mjs": `${code}\n${handler("1")}` })
    // On a busy machine, the process may exceed the limit before the app has started.
    const cause = await pool.start({ ...spec, limits: { memoryMb: 16 } })
      .then(async ({ exited }) => (await exited).kind, (error: Executor.StartError) => error.reason)
    assert.strictEqual(cause, "out-of-memory")
  })

  describe.each(profile.hasOverlay ? ["an overlay", "a copy"] : ["a copy"])("in %s", (mode) => {
    const own = makePool({ hasOverlay: mode === "an overlay" })
    afterAll(() => own.close())
    const files = {
      "package.json": JSON.stringify({ scripts: { start: "serve", seed: "cat data/link && echo $HOME" } }),
      "serve.sh": "#!/bin/sh\nexec node server.mjs",
      "state.txt": "fresh",
      "server.mjs": `import * as Fs from "node:fs"; import { createServer } from "node:http"
        const state = Fs.readFileSync("data/link", "utf8")
        Fs.writeFileSync("state.txt", "changed")
        const isOverlay = / overlay /.test(Fs.readFileSync("/proc/mounts", "utf8").split("\\n").find((_) => _.includes(process.cwd())))
        createServer((_, response) => response.end(state + " " + isOverlay)).listen(process.env.PORT)`
    }
    const links = { "data/link": "state.txt", "node_modules/.bin/serve": "serve.sh" }
    const spec = Apps.write(cache, { script: "npm start", links }, files, 0o700)

    it("a start script runs, and its changes reach no other instance", async () => {
      for (const _ of [1, 2]) assert.strictEqual(await answer(spec, own), `fresh ${mode === "an overlay"}`)
    })

    it("a task runs, and keeps its files when they leave the cache", async () => {
      const spec = Apps.write(cache, { script: "npm start", links }, files, 0o700)
      const onStarted = () => Fs.rmSync(Path.dirname(spec.bundlePath), { recursive: true })
      let text = ""
      const onOutput = async ({ data }: { data: Uint8Array }) => void (text += Buffer.from(data).toString())
      const task = await own.run({ ...spec, command: "npm run seed; exit 7", onStarted, onOutput })
      assert.deepStrictEqual([(await task.exited).code, text], [7, "fresh/tmp\n"])
    })
  })

  it("a task gets its grace period, even behind a shell", async () => {
    const spec = Apps.write(
      cache,
      { script: "true" },
      {
        "a.js": `process.on("SIGTERM", () => setTimeout(() => process.exit(console.log("cleaned up")), 200))
        console.log("waiting"); setInterval(() => {}, 1000)`
      }
    )
    const task = await pool.run({
      ...spec,
      command: "node a.js; true",
      label: "a",
      onStarted: () => {},
      onOutput: undefined
    })
    await log.find("[a] waiting")
    await task.stop("done")
    await log.find("[a] cleaned up")
  })

  it("a Python server passes its health check", async () => {
    const command = ["/usr/bin/python3", "-m", "http.server", "$PORT", "--bind", "$HOST"]
    const spec = Apps.write(cache, { command }, { "index.html": "python" }, 0o600)
    assert.strictEqual(await answer({ ...spec, options: { health: "/" } }), "python")
  })

  it("a handler resolves a name and trusts a granted certificate", async () => {
    const source = Path.resolve(import.meta.dirname, "../../../fixtures/tls/cert.pem")
    const key = Fs.readFileSync(Path.join(source, "../key.pem"))
    const server = Https.createServer({ cert: Fs.readFileSync(source), key }, (_, response) => response.end())
    await once(server.listen(0, "127.0.0.1"), "listening")
    const { port } = server.address() as Net.AddressInfo
    // The certificate has no host name, so only its signature is checked.
    const code = handler(`await import("node:https").then(({ get }) => new Promise((resolve, reject) =>
      get({ host: "localhost", port: ${port}, checkServerIdentity() {} }, (_) => resolve(_.statusCode)).on("error", reject)))`)
    const spec = folder.write(code, { env: { NODE_EXTRA_CA_CERTS: "/srv/ca.pem" } })
    const own = makePool({ grants: [{ function: spec.name, path: "/srv/ca.pem", source, writable: false }] })
    const status = await answer(spec, own).finally(() => own.close()).finally(() => server.close())
    assert.strictEqual(status, "200")
  })

  it("a missing program is reported as such", async () => {
    const spec = Apps.write(cache, { command: ["no-such-program"] })
    assert.match(await answer(spec).catch(String), /was not found on this node.*--grant/)
  })

  it("the node does not follow a symlink to another socket", async () => {
    const [real, link] = [Path.join(folder.path, "real.s"), Path.join(folder.path, "link.s")]
    const server = Net.createServer((socket) => socket.destroy()).listen(real)
    Fs.symlinkSync(real, link)
    const connect = (path: string) => {
      const socket = new Net.Socket()
      Sockets.connect(socket, path)
      return once(socket, "connect").then(() => "connected", String).finally(() => socket.destroy())
    }
    assert.strictEqual(await connect(real), "connected")
    assert.include(await connect(link), "replaced its socket")
    server.close()
  })

  /** Opens sandboxes with a shell script in place of bubblewrap. */
  const openWith = (script: string | undefined) => {
    const [{ PATH }, bin] = [process.env, directory(randomUUID())]
    if (script !== undefined) Fs.writeFileSync(Path.join(bin, "bwrap"), `#!/bin/sh\n${script}\n`, { mode: 0o700 })
    process.env["PATH"] = bin
    const opening = Sandboxes.open(isolation)
    process.env["PATH"] = PATH
    return opening
  }

  it.each(["the installed bubblewrap", "the options of 0.6"])(
    "with %s, a sandbox cannot create a user namespace",
    async (kind) => {
      const old = `[ "$1" = --help ] && exec echo --add-seccomp; exec ${profile.program} "$@"`
      const own = kind === "the options of 0.6" ? (await openWith(old)).profile : profile
      if (own !== profile) {
        assert.deepStrictEqual(own.args.filter((arg) => ["--disable-userns", "--size"].includes(arg)), [])
      }
      const run = (...args: Array<string>) => Bubblewrap.attempt(new Sandbox(own), args, { PATH: "/usr/bin:/bin" })
      assert.isUndefined(await run("sh", "-c", "unshare true && echo > /dev/shm/a"))
      assert.isUndefined(await run(process.execPath, "--eval", `require("node:child_process").execSync("true")`))
      // unshare(1) calls `unshare`, and bubblewrap calls `clone`.
      assert.match(await run("unshare", "--user", "true") ?? "", /unshare failed/)
      assert.match(await run("/usr/bin/bwrap", "--unshare-user", "--bind", "/", "/", "true") ?? "", /new namespace/i)
    }
  )

  it.each([
    [undefined, "apt install bubblewrap"],
    ["echo --bind", "too old"],
    [`[ "$1" = --help ] && exec echo --disable-userns; echo "bwrap: no namespaces" >&2; exit 1`, "bwrap: no namespaces"]
  ])("opening fails if bubblewrap is %s", async (script, message) => {
    assert.include(await openWith(script).then(() => "opened", String), message)
  })
})

it.each([
  [{ "user.max_user_namespaces": "0" }, "user.max_user_namespaces"],
  [{ "kernel.unprivileged_userns_clone": "0" }, "kernel.unprivileged_userns_clone"],
  [{ "kernel.apparmor_restrict_unprivileged_userns": "1" }, "AppArmor"],
  [{ "kernel.apparmor_restrict_unprivileged_userns": "0" }, "systemd"]
])("the remedy for %j names %s", (settings: Record<string, string>, cause) => {
  assert.include(Bubblewrap.remedy((name) => settings[name]), cause)
})
