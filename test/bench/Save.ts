/** Measures the time from saving a function to its first updated response, using `shoal dev` with three nodes.
 *
 * Each save is paired with one for the control, a minimal server that reloads a single file. */
import { spawn } from "node:child_process"
import * as Fs from "node:fs/promises"
import * as Os from "node:os"
import * as Path from "node:path"
import { bundled } from "../tools/Command.ts"
import { median, type Row, row } from "./Row.ts"

const rounds = 25

const control = `
const fs = require("node:fs"), http = require("node:http")
let answer = ""
const load = () => {
  const text = fs.readFileSync(process.argv[1], "utf8")
  if (text !== "") import("data:text/javascript," + encodeURIComponent(text)).then((made) => answer = made.default())
}
load()
fs.watch(process.argv[1], load)
const server = http.createServer((request, response) => response.end(String(answer)))
server.listen(0, "127.0.0.1", () => console.log("http://127.0.0.1:" + server.address().port + "/"))`

/** Starts a program and waits for its output to match. */
const start = async (args: ReadonlyArray<string>, wanted: RegExp) => {
  const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] })
  const ended = new Promise<void>((resolve) => child.once("close", () => resolve()))
  let said = ""
  const found = await new Promise<RegExpExecArray>((resolve, reject) => {
    child.stdout.setEncoding("utf8").on("data", (text: string) => {
      said += text
      const match = wanted.exec(said)
      if (match !== null) resolve(match)
    })
    child.once("close", () => reject(new Error(`the process exited early: ${said}`)))
  })
  const stop = (): Promise<void> => {
    child.kill("SIGTERM")
    return ended
  }
  return { found, stop }
}

let saves = 0

/** Saves the file and polls until the response changes. */
const save = async (file: string, url: string, codeOf: (text: string) => string): Promise<number> => {
  const text = `version ${++saves}`
  await Fs.writeFile(file, codeOf(text))
  const began = performance.now()
  while (await fetch(url).then((answer) => answer.text()) !== text) await new Promise((done) => setTimeout(done, 2))
  return performance.now() - began
}

const handler = (text: string): string => `export default (): Response => new Response("${text}")\n`
const plain = (text: string): string => `export default () => "${text}"\n`

export const run = async (progress: (line: string) => void): Promise<ReadonlyArray<Row>> => {
  const folder = await Fs.mkdtemp(Path.join(Os.tmpdir(), "shoal-save-"))
  const saved = Path.join(folder, "saved.ts")
  const bare = Path.join(folder, "bare.js")
  await Fs.writeFile(saved, handler("first"))
  await Fs.writeFile(bare, plain("first"))
  const dev = await start([await bundled(), "dev", "--port", "0", "--json", saved], /"event":"ready".*\n/)
  const watcher = await start(["-e", control, bare], /http:\S+/)
  try {
    const log: { readonly urls: ReadonlyArray<string> } = JSON.parse(`{${dev.found[0].trim()}`)
    const [url = ""] = log.urls
    const least: Array<number> = []
    const times: Array<number> = []
    for (let round = 1; round <= rounds; round++) {
      progress(`round ${round} of ${rounds}`)
      times.push(await save(saved, url, handler))
      least.push(await save(bare, watcher.found[0], plain))
    }
    return [row("save.answered", "ms", times, { name: "a watching Node process", p50: median(least) })]
  } finally {
    await Promise.all([dev.stop(), watcher.stop()])
    await Fs.rm(folder, { recursive: true, force: true })
  }
}
