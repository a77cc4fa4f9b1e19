/** Runs one table of calls on Miniflare's D1 and on a real node, and then the libraries that have a D1 driver. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { execFileSync, spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Corpus from "../packages/Corpus.ts"
import * as Site from "./Site.ts"

type Results = Record<string, unknown>

const source = Path.join(import.meta.dirname, "workers-d1")
const repository = Path.resolve(import.meta.dirname, "../../..")
const read = (name: string): string => Fs.readFileSync(Path.join(source, name), "utf8")

let site: Site.Site
let modules: string
beforeAll(async () => {
  modules = Corpus.install(source)
  site = await Site.start(1)
}, 300_000)
afterAll(() => site?.cluster.stop())

const write = (name: string, files: Record<string, string>): string => {
  const folder = site.write(name, { "package.json": read("package.json"), ...files })
  Fs.symlinkSync(modules, Path.join(folder, "node_modules"))
  return folder
}
const call = (path: string): Promise<Results> => site.cluster.node("n1").json(`/function/${path}`)

it("matches D1, apart from the differences that docs/reference/sql.md lists", async () => {
  const code = read("calls.js")
  const cwd = write("miniflare", { "miniflare.js": read("miniflare.js") })
  const printed = execFileSync(process.execPath, ["miniflare.js"], { cwd, input: code, encoding: "utf8" })
  // Node.js does not report the position of an error.
  const theirs: Results = JSON.parse(printed.replace(/ at offset \d+|; reference = \w+/g, ""))
  await site.deploy("calls", { "index.js": code, "function.json": `{ "sql": ["DB"] }` }, "--timeout=5m")
  const ours = await call("calls")

  const differences: Record<string, Results> = JSON.parse(read("differences.json"))
  const resultsOf = (side: string): Results =>
    Object.fromEntries(Object.entries(differences).map(([name, both]) => [name, both[side]]))
  expect(theirs).toEqual({ ...ours, ...resultsOf("d1") })
  expect(ours).toEqual({ ...theirs, ...resultsOf("shoal") })
  expect(ours["first"]).toEqual({ name: "a", n: 9 })
})

it("runs Drizzle, Kysely and better-auth, with their migrations", async () => {
  const cwd = write("libraries", {
    "function.json": JSON.stringify({
      sql: ["DB", "AUTH"],
      migrations: { DB: "drizzle" },
      limits: { memoryMb: 512, timeoutMs: 60_000 }
    }),
    "before.js": read("app/before.js"),
    "schema.js": read("app/schema.js"),
    "index.js": "export default () => new Response()"
  })
  const deployWith = (schema: string): Promise<string> => {
    const generate = ["generate", "--dialect=sqlite", `--schema=${schema}.js`, `--name=${schema}`]
    execFileSync(process.execPath, [Path.join(modules, "drizzle-kit/bin.cjs"), ...generate], { cwd })
    return site.run("deploy", cwd)
  }
  await deployWith("before")
  await site.run(
    "sql",
    "query",
    "libraries/sql.DB",
    "INSERT INTO authors VALUES (1, 'Al'); INSERT INTO posts VALUES (1, 1, 'old')"
  )
  site.write("libraries", { "index.js": read("app/index.js") })
  await deployWith("schema")
  expect(Fs.readFileSync(Path.join(cwd, "drizzle/0001_schema.sql"), "utf8")).toContain("DROP TABLE `authors`")

  const cover = { type: "Buffer", data: [0, 255] }
  expect(await call("libraries/drizzle")).toEqual({
    inserted: [{ id: 2, name: "Bo" }],
    failure: expect.stringContaining("UNIQUE constraint failed: authors.name"),
    joined: [{
      authors: { id: 2, name: "Bo" },
      posts: { id: 2, author: 2, title: "new", isDraft: true, tags: ["a"], cover }
    }],
    nested: [{ id: 1, name: "Al", posts: [{ title: "old" }] }, { id: 2, name: "Bo", posts: [{ title: "new" }] }],
    left: 1
  })
  expect(await call("libraries/kysely")).toEqual({
    counts: [2, 1],
    rows: [{ id: 1, name: "c" }, { id: 2, name: "b" }],
    tables: expect.arrayContaining(["authors", "posts", "tags"]),
    columns: [["id", true, true], ["name", false, false]]
  })
  expect(await call("libraries/auth")).toEqual({
    again: "UNPROCESSABLE_ENTITY",
    wrong: "UNAUTHORIZED",
    user: ["al@libraries.test", false],
    afterward: null
  })
}, 300_000)

it("has a type that those libraries accept", () => {
  const compilerOptions = {
    strict: true,
    noEmit: true,
    skipLibCheck: true,
    allowImportingTsExtensions: true,
    module: "nodenext",
    lib: ["esnext"],
    types: ["@cloudflare/workers-types"]
  }
  const cwd = write("types", {
    "tsconfig.json": JSON.stringify({ compilerOptions }),
    "Database.ts": Fs.readFileSync(Path.join(repository, "src/sdk/sql/Database.ts"), "utf8"),
    "types.ts": read("types.ts.txt")
  })
  const { status, stdout } = spawnSync(Path.join(repository, "node_modules/.bin/tsc"), { cwd, encoding: "utf8" })
  expect([status, stdout]).toEqual([0, ""])
})
