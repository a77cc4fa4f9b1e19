/** Follows one secret through its life on real nodes. The tests share a cluster and run in order. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { execFile, spawn } from "node:child_process"
import { hash, randomBytes } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as TestCertificates from "../../platform/certificates/TestCertificates.ts"
import { bundled } from "../../tools/Command.ts"
import { ended, LocalCluster, type Node, request, waitUntil } from "./LocalCluster.ts"

const random = (): string => randomBytes(32).toString("base64")
const [first, second, third, control] = [random(), random(), random(), random()]
const [oldKey, newKey] = [random(), random()]

const certificate = TestCertificates.create(["hook.example.com"])
/** The line of the PEM text that contains most of the private scalar. */
const privateKey = certificate.key.split("\n")[2] ?? ""

let cluster: LocalCluster
/** Everything that the CLI and the admin API returned. */
const responses: Array<string> = []
let version = ""

const write = (name: string, text: string): string => {
  const file = Path.join(cluster.folder, name)
  Fs.mkdirSync(Path.dirname(file), { recursive: true })
  Fs.writeFileSync(file, text)
  return file
}

const shoal = async (args: ReadonlyArray<string>, { code = 0, input = "", at = "n1" } = {}): Promise<string> => {
  const command = [await bundled(), ...args, "--server", cluster.node(at).http]
  const done = Promise.withResolvers<string>()
  const child = execFile(process.execPath, command, (_, stdout, stderr) => done.resolve(stdout + stderr))
  child.stdin?.end(input)
  const output = await done.promise
  responses.push(output)
  assert.strictEqual(child.exitCode, code, output)
  return output
}

const admin = async (method: string, path: string, body?: object, status = 200): Promise<string> => {
  const text = body === undefined ? "" : JSON.stringify(body)
  const headers = { "content-length": String(text.length) }
  const response = await cluster.node("n1").call(path, { method, body: text, headers })
  responses.push(response.body)
  assert.strictEqual(response.status, status, response.body)
  return response.body
}

/** The functions return a hash of the secret, so that only their logs and errors can leak it. */
const serves = (target: string, value: string, nodes: ReadonlyArray<Node> = cluster.alive) =>
  Promise.all(
    nodes.map((node) =>
      waitUntil(
        `${node.name} serves ${target}`,
        async () => (await node.call(`/function/${target}`)).body === hash("sha256", value)
      )
    )
  )

const preamble = `import { hash } from "node:crypto"
const { TOKEN, PLAIN } = process.env
console.log("loaded", { TOKEN, PLAIN })
`
const handler = `${preamble}import { existsSync } from "node:fs"
export default async (request) => {
  const query = new URL(request.url).searchParams
  if (query.has("throw")) throw new Error("rejected " + TOKEN)
  if (query.has("until")) {
    console.log("holding")
    while (!existsSync(query.get("until"))) await new Promise((done) => setTimeout(done, 20))
    console.log("released", TOKEN)
  }
  return new Response(hash("sha256", TOKEN))
}`
const server = `${preamble}import { createServer } from "node:http"
import { isMainThread } from "node:worker_threads"
if (!isMainThread) throw new Error("this app must run as a process")
createServer((_, response) => response.end(hash("sha256", TOKEN))).listen(process.env.PORT)`

const logs = (): string => cluster.nodes.map(({ stderr, stdout }) => stdout + stderr).join("")
const logged = (text: string) => waitUntil(`"${text}" is logged`, async () => logs().includes(text))

const stop = (nodes: ReadonlyArray<Node>) =>
  Promise.all(nodes.map((node) => {
    node.kill("SIGTERM")
    return ended(node)
  }))

describe("secrets", { concurrent: false }, () => {
  beforeAll(async () => {
    cluster = await LocalCluster.start(3, { env: { SHOAL_KEY: oldKey, SHOAL_LINGER: "0s" } })
  })
  afterAll(() => cluster.stop())

  it("must exist before a deploy, and reach both runtimes", async () => {
    const deploy = ["deploy", write("hook.mjs", handler), "--secret", "TOKEN", "--env", `PLAIN=${control}`]
    assert.include(await shoal(deploy, { code: 1 }), "shoal secret set TOKEN")
    await shoal(["secret", "set", "TOKEN"], { input: `${first}\n`, at: "n2" })
    await shoal(deploy)
    await shoal(["deploy", write("app.mjs", server), "--runtime", "process", "--secret", "TOKEN"])
    await serves("hook", first)
    await serves("app", first)
    assert.match(await shoal(["secret", "list"]), /TOKEN +set .* app, hook/)
    version = String((await cluster.node("n1").call("/function/hook")).headers["x-shoal-version"])
  })

  it("rotate under load without losing a call", async () => {
    const gate = Path.join(cluster.folder, "gate")
    const held = cluster.node("n1").call(`/function/hook?until=${gate}`, { method: "POST" })
    await logged("holding")
    const load = cluster.alive.flatMap((node) =>
      ["hook", "app"].map(async (name) => {
        for (let rotated = 0; rotated < 20;) {
          const { body, status } = await node.call(`/function/${name}`, { method: "POST" })
          assert.strictEqual(status, 200, body)
          if (body === hash("sha256", second)) rotated++
        }
      })
    )
    await Promise.all([...load, admin("PUT", "/system/secrets/TOKEN", { value: second })])
    write("gate", "")
    assert.strictEqual((await held).body, hash("sha256", first))
    await logged("released [secret]")
  })

  it("do not come back with an old version or a rollback", async () => {
    await admin("POST", "/system/functions", {
      service: "hook",
      bundle: btoa(handler),
      options: { secrets: { TOKEN: "TOKEN" } }
    })
    await serves(`hook@${version}`, second)
    await admin("PUT", "/system/secrets/TOKEN", { value: third })
    await serves(`hook@${version}`, third)
    await shoal(["rollback", "hook"])
    await serves("hook", third)
  })

  it("use the latest value if it changes again while an instance is starting", async () => {
    const gate = write("loading", "")
    const bundle = btoa(`${handler}
console.log("loading", hash("sha256", TOKEN))
while (!existsSync(${JSON.stringify(gate)})) await new Promise((done) => setTimeout(done, 20))`)
    await admin("PUT", "/system/secrets/SLOW", { value: first })
    await admin("POST", "/system/functions", { service: "slow", bundle, options: { secrets: { TOKEN: "SLOW" } } })
    Fs.rmSync(gate)
    await admin("PUT", "/system/secrets/SLOW", { value: second })
    await logged(`loading ${hash("sha256", second)}`)
    await admin("PUT", "/system/secrets/SLOW", { value: third })
    write("loading", "")
    await serves("slow", third)
  })

  it("rotate gradually, and keep the old instance for as long as its successor cannot start", async () => {
    const refusing = Path.join(cluster.folder, "refusing")
    const bundle = btoa(`${handler}
if (existsSync(${JSON.stringify(refusing)})) throw new Error("the new key is not active yet")`)
    await admin("PUT", "/system/secrets/GRADUAL", { value: first })
    await admin("POST", "/system/functions", { service: "calm", bundle, options: { secrets: { TOKEN: "GRADUAL" } } })
    await serves("calm", first)
    const callAll = () => Promise.all(cluster.alive.map(async (node) => (await node.call("/function/calm")).body))
    const everywhere = (value: string) => cluster.alive.map(() => hash("sha256", value))

    write("refusing", "")
    const rotating = shoal(["secret", "set", "GRADUAL", "--gradual"], { input: second, at: "n2" })
    await logged("the new key is not active yet")
    // This outlasts the two seconds of a default rotation.
    for (const end = performance.now() + 2500; performance.now() < end;) {
      assert.deepStrictEqual(await callAll(), everywhere(first))
    }
    assert.match(await shoal(["secret", "list"]), /GRADUAL +rotating.*calm \(on n\d/s)
    Fs.rmSync(refusing)
    assert.include(await rotating, "revoke the old credential")
    assert.deepStrictEqual(await callAll(), everywhere(second))

    write("refusing", "")
    await admin("PUT", "/system/secrets/GRADUAL", { value: third, gradual: true })
    assert.include(await admin("GET", "/system/secrets/GRADUAL/rotation"), `"isFinished":false`)
    await admin("PUT", "/system/secrets/GRADUAL", { value: third })
    await waitUntil("the old instance stops", async () => !(await callAll()).includes(hash("sha256", second)))
    Fs.rmSync(refusing)
    await serves("calm", third)
    assert.notInclude(await shoal(["secret", "list"]), "rotating")
  })

  it("are masked in errors", async () => {
    await admin("GET", "/function/hook?throw", undefined, 500)
    await logged("rejected [secret]")
    const bundle = btoa(`console.log(process.env.KEY); throw new Error("bad " + process.env.KEY)`)
    const deploy = { service: "broken", bundle, options: { secrets: { KEY: "TOKEN" } } }
    assert.include(await admin("POST", "/system/functions", deploy, 422), "bad [secret]")
    await admin("PUT", "/system/secrets/TOKEN", { value: [third] }, 400)
    await shoal(["deploy", write("hook.mjs", handler), "--secret", `TOKEN=${third}`], { code: 2 })
  })

  it("cannot be removed while in use, unless forced", async () => {
    assert.include(await shoal(["secret", "remove", "TOKEN"], { code: 1 }), "used by app, hook")
    await admin("DELETE", "/system/secrets/TOKEN?force=true")
    await admin("DELETE", "/system/secrets/TOKEN", undefined, 404)
    assert.include(await admin("GET", "/system/doctor"), "TOKEN is not set")
    await waitUntil("hook stops", async () => (await cluster.node("n1").call("/function/hook")).status >= 500)
    await logged("the secret TOKEN is not set")
    await admin("PUT", "/system/secrets/TOKEN", { value: third })
    await serves("hook", third)
    for (const path of ["secrets", "functions", "functions/hook", "logs", "status"]) {
      await admin("GET", `/system/${path}`)
    }
    await admin("GET", "/metrics")
  })

  it("survive a key rotation that one node misses, and a full restart", async () => {
    await admin("POST", "/system/certificates", certificate)
    await admin("POST", "/system/domains", { domain: "hook.example.com", function: "hook" })
    await stop([cluster.node("n3")])
    await cluster.settled(2)
    await admin("POST", "/system/keys", { key: newKey })
    const [oldId, newId] = (await admin("GET", "/system/keys")).match(/[0-9a-f]{16}/g) ?? []
    await admin("POST", "/system/keys/use", { id: newId, force: true })
    await admin("DELETE", "/system/keys", { id: oldId, force: true })
    await stop(cluster.alive)
    const env = { SHOAL_KEY: newKey }
    await serves("hook", third, [await cluster.add("n1", { env })])
    await cluster.add("n3", { env })
    await cluster.settled(2)
    assert.include((await cluster.node("n3").call("/system/secrets")).body, "\"set\"")
  })

  it("are restored into an empty cluster with the original key or the passphrase", async () => {
    const file = Path.join(cluster.folder, "backup.tar")
    await shoal(["backup", file, "--passphrase-file", write("passphrase", "correct horse battery")])
    await stop(cluster.alive)
    const nodes = await Promise.all([
      cluster.add("same", { join: [], env: { SHOAL_KEY: newKey } }),
      cluster.add("other", { join: [], env: { SHOAL_KEY: oldKey } })
    ])
    await shoal(["restore", file], { at: "same" })
    assert.include(await shoal(["restore", file], { at: "other", code: 1 }), "--passphrase-file")
    await shoal(["restore", file, "hook", "--passphrase-file", write("windows", "\uFEFFcorrect horse battery\r\n")], {
      at: "other"
    })
    await serves("hook", third, nodes)
    await shoal(["restore", file, "--passphrase-file", Path.join(cluster.folder, "passphrase")], { at: "other" })
    for (const node of nodes) {
      const { body } = await node.call("/system/certificates")
      responses.push(body)
      assert.deepInclude(JSON.parse(body)[0], { host: "hook.example.com", status: "valid", inUse: true })
    }
  })

  it("come from .env in shoal dev, without a cluster key", async () => {
    write("project/index.mjs", handler)
    write("project/function.json", JSON.stringify({ secrets: ["TOKEN=@DEV_TOKEN"] }))
    const cwd = Path.dirname(write("project/.env", `DEV_TOKEN=${first}\n`))
    const dev = spawn(process.execPath, [await bundled(), "dev", "--nodes", "1", "--port", "0", cwd], { cwd })
    const closed = once(dev, "close")
    let output = ""
    for (const stream of [dev.stdout, dev.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => output += text)
    }
    try {
      const url = await waitUntil("dev is ready", async () => /http:\S+\/function\/project/.exec(output)?.[0] ?? false)
      assert.strictEqual((await request(url)).body, hash("sha256", first), output)
    } finally {
      dev.kill("SIGTERM")
      await closed
      responses.push(output)
    }
  })

  it("appear in no data directory, backup, log or response, unlike a plain variable", async () => {
    await stop(cluster.alive)
    const contents = (directory: string): string =>
      Fs.readdirSync(directory, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile())
        .map(({ name, parentPath }) => Fs.readFileSync(Path.join(parentPath, name), "latin1")).join("")
    const places = {
      ...Object.fromEntries(cluster.nodes.map(({ dataDir, name }) => [name, contents(dataDir)])),
      backup: Fs.readFileSync(Path.join(cluster.folder, "backup.tar"), "latin1"),
      logs: logs(),
      responses: responses.join("")
    }
    // Base64 has three alignments, depending on what precedes the value.
    const forms = (
      value: string
    ) => [value, Buffer.from(value).toString("hex"), ...[0, 1, 2].map((at) => btoa(value.slice(at, at + 30)))]
    for (const [place, text] of Object.entries(places)) {
      const found = [first, second, third, privateKey, control].filter((value) =>
        forms(value).some((form) => text.includes(form))
      )
      assert.deepStrictEqual(found, [control], place)
    }
  })
})
