import { assert, describe, it } from "@effect/vitest"
import { spawn } from "node:child_process"
import { createHash } from "node:crypto"
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import * as Http from "node:http"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { afterAll, beforeAll } from "vitest"
import { detectContentType } from "../../../src/cli/input/CallBody.ts"
import * as Spawned from "../fixtures/Spawned.ts"

const folder = mkdtempSync(join(tmpdir(), "shoal-cli-invoke-"))
const received: Array<{ readonly request: Http.IncomingMessage; readonly digest: string; readonly size: number }> = []

/** Sends "first" immediately and "last" after receiving the whole request. */
const server = Http.createServer((request, response) => {
  const hash = createHash("sha256")
  let size = 0
  const status = Number(request.headers["x-status"] ?? 200)
  response.writeHead(status, { "content-type": "text/plain" }).write("first\n")
  request.on("data", (chunk: Uint8Array) => {
    size += chunk.length
    hash.update(chunk)
  }).on("end", () => {
    received.push({ request, digest: hash.digest("hex"), size })
    response.end("last\n")
  })
})
let url = ""
beforeAll(async () => {
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve))
  const bound = server.address()
  url = `http://127.0.0.1:${typeof bound === "object" ? bound?.port : 0}`
})
afterAll(() => {
  server.close()
  rmSync(folder, { recursive: true, force: true })
})

const invoke = async (...args: ReadonlyArray<string>) => {
  const ended = await Spawned.run(["invoke", "hello", ...args], { env: { SHOAL_SERVER: url } })
  return { ...ended, call: received.pop() }
}

describe("shoal invoke", () => {
  it("sends a file unchanged, with its length and content type", async () => {
    const file = join(folder, "data.bin")
    const bytes = Buffer.alloc(3_000_000, Uint8Array.from([1, 255, 3, 0, 5]))
    writeFileSync(file, bytes)
    const { call, code, stderr } = await invoke("--data", `@${file}`)
    assert.strictEqual(code, 0, stderr)
    assert.strictEqual(call?.digest, createHash("sha256").update(bytes).digest("hex"))
    assert.deepInclude(call?.request.headers, {
      "content-length": "3000000",
      "content-type": "application/octet-stream"
    })
    assert.strictEqual(call?.request.method, "POST")
  })

  it("streams both stdin and the response", async () => {
    const child = spawn(process.execPath, [
      Spawned.fixture,
      "invoke",
      "hello",
      "-d",
      "@-",
      "-X",
      "put",
      "--server",
      url
    ])
    const ended = new Promise((resolve) => child.once("exit", resolve))
    child.stdin.write("{\"first\":")
    // The response must start before stdin ends.
    const first = await new Promise<string>((resolve) => child.stdout.setEncoding("utf8").once("data", resolve))
    assert.strictEqual(first, "first\n")
    child.stdin.end("1}")
    assert.strictEqual(await ended, 0)
    const call = received.pop()
    assert.strictEqual(call?.size, 11)
    assert.strictEqual(call?.request.method, "PUT")
  })

  it("sends headers, and prints the body and exits 1 for an error status", async () => {
    const headers = ["-H", "X-Status: 418", "-H", "Accept:text/plain", "-H", "X-Team: a", "--header", "x-team: b"]
    const { call, code, stderr, stdout } = await invoke(...headers)
    assert.deepStrictEqual([code, stdout], [1, "first\nlast\n"])
    assert.match(stderr, /hello returned 418/)
    assert.deepInclude(call?.request.headers, { accept: "text/plain", "x-team": "a, b" })
  })

  it("rejects invalid arguments before sending anything", async () => {
    const wrong: ReadonlyArray<readonly [ReadonlyArray<string>, RegExp]> = [
      [["--data", "@missing.json"], /no such file: missing\.json/],
      [["--data", `@${folder}`], /is a directory/],
      [["--header", "no colon"], /is not a valid header/],
      [["--header", "Content-Length: 3"], /is set automatically and cannot be overridden/],
      [["--method", "brew"], /not one of GET/]
    ]
    for (const [args, line] of wrong) {
      const { call, code, stderr } = await invoke(...args)
      assert.deepStrictEqual([code, call], [2, undefined], args.join(" "))
      assert.match(stderr, line)
    }
  })

  it("sends @word as text if there is no such file", async () => {
    const { call, code, stderr } = await invoke("--data", "@ada")
    assert.deepStrictEqual([code, call?.size], [0, 4])
    assert.match(stderr, /no file named ada; sending @ada as text/)
  })

  it("detects the content type from the body", () => {
    const type = (text: string) => detectContentType(Buffer.from(text))
    assert.strictEqual(type("{\"a\":1}"), "application/json")
    assert.strictEqual(type(`[${"1,".repeat(40_000)}`), "application/json")
    assert.strictEqual(type("[draft] käse"), "text/plain; charset=utf-8")
    assert.strictEqual(detectContentType(Uint8Array.from([0xff, 0xd8, 0xff])), "application/octet-stream")
  })
})
