/** Deploys each program with `shoal deploy DIR`, and compares its responses with those under `npm start` and under
 * the previous release of Shoal. */
import { execFile, execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { promisify } from "node:util"
import { afterAll, assert, beforeAll, it } from "vitest"
import * as Ports from "../../../src/runtime/executor/process/Ports.ts"
import * as Builds from "../../bench/Builds.ts"
import * as Grouping from "../../tools/Grouping.ts"
import * as PlainNode from "../apps/PlainNode.ts"
import { type Answer, LocalCluster, request, type Run, shoal } from "../e2e/LocalCluster.ts"
import * as Conventions from "./differential/Conventions.ts"
import * as Handlers from "./differential/Handlers.ts"
import * as Plans from "./differential/Plans.ts"
import type { Program } from "./differential/Program.ts"
import * as Projects from "./differential/Projects.ts"
import * as Servers from "./differential/Servers.ts"

const modules = Path.resolve(import.meta.dirname, "../../../node_modules")
const installed = Path.join(modules, ".cache/packages/node_modules")
const npm = Fs.realpathSync(execFileSync("sh", ["-c", "command -v npm"], { encoding: "utf8" }).trim())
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

const servers = [...Servers.all, ...Projects.all]
const programs = [...Handlers.all, ...servers, ...Conventions.all]

const write = async (program: Program, directory: string): Promise<Written> => {
  const { files, name, packages = [], prepare, type } = program
  const [main = ""] = Object.keys(files)
  const [port, spare] = [await Ports.reserve(), await Ports.reserve()]
  const { scripts = servers.includes(program) ? { start: `node ${main}` } : {} } = program
  const own = Object.keys(files).flatMap((path) => /^node_modules\/([^/]+)/.exec(path)?.[1] ?? [])
  const dependencies = { ...copyPackages(packages, directory), ...Object.fromEntries(own.map((one) => [one, "*"])) }
  const manifest = JSON.stringify({ name, type, main, scripts, dependencies })
  for (const [path, text] of Object.entries({ ...files, "package.json": manifest })) {
    Fs.mkdirSync(Path.dirname(Path.join(directory, path)), { recursive: true })
    const content = text.replaceAll("FIXED_PORT", String(port)).replaceAll("SPARE_PORT", String(spare))
    Fs.writeFileSync(Path.join(directory, path), content)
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

const root = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-differential-"))
const directoryOf = ({ name }: Program): string => Path.join(root, "deployed", name)

beforeAll(async () => {
  for (const program of programs) await write(program, directoryOf(program))
})
afterAll(() => Fs.rmSync(root, { recursive: true }))

interface Recording {
  /** A program that could not be deployed has no responses. */
  readonly responses: ReadonlyMap<Program, ReadonlyArray<Answer>>
  readonly output: string
}

/** Deploys as many programs as a release accepts, and returns what its CLI printed. */
const deploy = async (group: ReadonlyArray<Program>, server: string, entry?: string): Promise<string> => {
  const args = ["deploy", ...group.map(directoryOf), "--server", server]
  const { stderr, stdout } = entry === undefined
    ? await shoal(args)
    : await promisify(execFile)(process.execPath, [entry, ...args]).catch((error: Run) => error)
  // One program that cannot be bundled stops the whole command.
  const errors = stdout === "" ? stderr.replaceAll(/^.* runs as a .*/gm, "") : ""
  const rest = group.filter((program) => !errors.includes(`${directoryOf(program)}/`))
  return rest.length === group.length ? stderr : stderr + await deploy(rest, server, entry)
}

type Release = "previous" | "current"

/** A database outside a volume must now be declared `disposable`, which the previous release does not know. */
const writeSettings = (release: Release): void => {
  for (const program of programs) {
    const unknown = release === "previous" ? { disposable: undefined } : {}
    const settings = { ...program.settings, ...unknown, domains: [`${program.name}.test`] }
    Fs.writeFileSync(Path.join(directoryOf(program), "function.json"), JSON.stringify(settings))
  }
}

const record = async (release: Release): Promise<Recording> => {
  writeSettings(release)
  const entry = release === "current" ? undefined : Builds.recorded()
  // Workers write to the node's working directory.
  const cwd = Fs.mkdtempSync(Path.join(root, "node-"))
  const place = { host: Ports.loopback, command: ["sh", "-c", `cd "$0" && exec "$@"`, cwd] } as const
  // As in `shoal dev`, do not watch each new version for several seconds.
  const cluster = await LocalCluster.start(1, {
    env: { SHOAL_DEV: "1" },
    placeOf: () => place,
    ...entry === undefined ? {} : { entry }
  })
  try {
    const node = cluster.node("n1")
    const groups = Map.groupBy(programs, (_, at) => at % 4).values()
    const output = (await Promise.all(groups.map((group) => deploy(group, node.http, entry)))).join("")
    if (release === "current") await Grouping.gather(node, shoal)
    const deployed = (await node.json<Array<{ name: string }>>("/system/functions")).map(({ name }) => name)
    const responses = new Map<Program, ReadonlyArray<Answer>>()
    for (const program of programs.filter(({ name }) => deployed.includes(name))) {
      responses.set(program, await callAll(node.http, program))
    }
    return { responses, output }
  } finally {
    await cluster.stop()
  }
}

let current: Promise<Recording> | undefined

const responsesOf = async (program: Program): Promise<ReadonlyArray<Answer>> => {
  const { output, responses } = await (current ??= record("current"))
  const lines = output.split("\n").filter((line) => line.includes(program.name)).join("\n")
  return responses.get(program) ?? assert.fail(`${program.name} was not deployed:\n${lines}`)
}

it.each([...Handlers.all, ...servers])("$name responds as it does under plain Node.js", async (program) => {
  const { directory, port, source } = await write(program, Path.join(root, "plain", program.name))
  const entry = program.needsCompiler === true ? await compile(source) : source
  await using plain = await PlainNode.start(
    servers.includes(program) ? [npm, "start"] : [handlerMain, entry],
    directory,
    port
  )
  const expected = await callAll(plain.url, program)
  assert.include(expected.at(-1)?.body, program.expected)
  assert.deepStrictEqual(await responsesOf(program), expected)
})

it.each(Conventions.all)("$name follows Shoal's conventions", async (program) => {
  assert.strictEqual((await responsesOf(program)).at(-1)?.body, program.expected)
})

it("differs from the previous release in no program's responses", async () => {
  const { responses } = await (current ??= record("current"))
  const recorded = (await record("previous")).responses
  const outcomes = (all: Recording["responses"]) =>
    programs.map((program) => [program.name, all.get(program)?.map(({ body, status }) => [status, body])])
  assert.deepStrictEqual(outcomes(responses), outcomes(recorded))
})

it("differs from the previous release in no program's runtime, size or files", async () => {
  await (current ??= record("current"))
  const args = ["deploy", ...programs.map(directoryOf), "--dry-run", "--json"]
  writeSettings("previous")
  const before = Plans.parse((await shoal(args, { entry: Builds.recorded() })).stdout)
  assert.lengthOf(before, programs.length)
  writeSettings("current")
  assert.deepStrictEqual(Plans.compare(before, Plans.parse((await shoal(args)).stdout)), [])
})
