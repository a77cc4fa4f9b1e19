/** Runs each program under plain Node.js and through `shoal deploy DIR`, and compares the responses. */
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { promisify } from "node:util"
import { afterAll, assert, beforeAll, it } from "vitest"
import * as Ports from "../../src/executor/process/Ports.ts"
import * as PlainNode from "../apps/PlainNode.ts"
import { type Answer, LocalCluster, request, shoal } from "../e2e/LocalCluster.ts"
import * as Handlers from "./differential/Handlers.ts"
import type { Program } from "./differential/Program.ts"
import * as Servers from "./differential/Servers.ts"

const modules = Path.resolve(import.meta.dirname, "../../node_modules")
const installed = Path.join(modules, ".cache/packages/node_modules")
const handlerMain = Path.join(import.meta.dirname, "differential/HandlerMain.ts")

/** Headers that describe the connection, or that Shoal adds to identify and time the call. */
const incidental = /^(connection|keep-alive|transfer-encoding|content-length|date|server-timing|x-call-id|x-shoal-.*)$/

interface Written {
  readonly directory: string
  /** The path of the entry. */
  readonly source: string
  readonly port: number
}

/** Copies packages and their dependencies, and returns the version of each. */
const copyPackages = (names: ReadonlyArray<string>, directory: string): Record<string, string> =>
  Object.fromEntries(names.map((name) => {
    const target = Path.join(directory, "node_modules", name)
    const { dependencies, optionalDependencies, version } = JSON.parse(
      Fs.readFileSync(Path.join(installed, name, "package.json"), "utf8")
    )
    if (!Fs.existsSync(target)) {
      Fs.cpSync(Path.join(installed, name), target, { recursive: true })
      const needed = Object.keys({ ...dependencies, ...optionalDependencies })
      copyPackages(needed.filter((name) => Fs.existsSync(Path.join(installed, name))), directory)
    }
    return [name, version]
  }))

const write = async ({ files, name, packages = [], prepare }: Program, directory: string): Promise<Written> => {
  const [main = ""] = Object.keys(files)
  const port = await Ports.reserve()
  const settings = JSON.stringify({ domains: [`${name}.test`] })
  const manifest = JSON.stringify({ name, main, dependencies: copyPackages(packages, directory) })
  for (const [path, text] of Object.entries({ ...files, "package.json": manifest, "function.json": settings })) {
    Fs.mkdirSync(Path.dirname(Path.join(directory, path)), { recursive: true })
    Fs.writeFileSync(Path.join(directory, path), text.replaceAll("FIXED_PORT", String(port)))
  }
  prepare?.(directory)
  return { directory, source: Path.join(directory, main), port }
}

const compile = async (entry: string): Promise<string> => {
  await promisify(execFile)(Path.join(modules, ".bin/tsc"), ["--target", "es2022", "--noCheck", entry], {
    cwd: Path.dirname(entry)
  })
  return entry.replace(/ts$/, "js")
}

const callAll = async (url: string, { name, requests = ["/"] }: Program): Promise<ReadonlyArray<Answer>> => {
  const responses: Array<Answer> = []
  for (const one of requests) {
    const { path, ...options } = typeof one === "string" ? { path: one, headers: {} } : one
    const response = await request(url + path, { ...options, headers: { host: `${name}.test`, ...options.headers } })
    const headers = Object.fromEntries(Object.entries(response.headers).filter(([name]) => !incidental.test(name)))
    responses.push({ ...response, headers })
  }
  return responses
}

const programs = [...Handlers.all, ...Servers.all]
const written = new Map<Program, Written>()
let cluster: LocalCluster

// Deploy everything first, because running a program can change its files.
beforeAll(async () => {
  cluster = await LocalCluster.start(1)
  for (const program of programs) written.set(program, await write(program, Path.join(cluster.folder, program.name)))
  const directories = [...written.values()].map(({ directory }) => directory)
  const { code, stderr } = await shoal(["deploy", ...directories, "--server", cluster.node("n1").http])
  assert.strictEqual(code, 0, stderr)
})
afterAll(() => cluster?.stop())

it.each(programs)("$name responds as it does under plain Node.js", async (program) => {
  const { directory, port, source } = written.get(program) ?? assert.fail("the program was not written")
  const entry = program.needsCompiler === true ? await compile(source) : source
  const args = Handlers.all.includes(program) ? [handlerMain, entry] : [entry]
  await using plain = await PlainNode.start(args, directory, port)
  const expected = await callAll(plain.url, program)
  assert.include(expected.at(-1)?.body, program.expected)
  assert.deepStrictEqual(await callAll(cluster.node("n1").http, program), expected)
})
