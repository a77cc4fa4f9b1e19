import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import config, { quick } from "../vitest.config.ts"
import * as Gate from "./Gate.ts"
import * as Levels from "./Levels.ts"
import * as Slow from "./Slow.ts"

const root = Path.resolve(import.meta.dirname, "../..")
const files = Fs.globSync("{src,test}/**/*.test.{ts,js,mjs}", { cwd: root, exclude: ["**/node_modules"] })

const suitesOf = (...levels: Array<Levels.Level>) =>
  levels.flatMap((level) => Levels.stages[level]).flatMap(({ suites }) => suites)

const projects = (config.test?.projects ?? []) as Array<
  { test: { name: string; include: Array<string>; exclude: Array<string> } }
>

const filesOf = (project: string) =>
  projects.filter(({ test }) => test.name === project).flatMap(({ test }) =>
    files.filter((file) => {
      const matches = (pattern: string) => Path.matchesGlob(file, pattern)
      return test.include.some(matches) && !test.exclude.some(matches)
    })
  )

/** The vitest projects that a suite runs without a filter. */
const projectsOf = ({ args, name }: Levels.Suite) =>
  name === "test" ? quick : /--project (\w+)(?: --shard=\S+)?$/.exec(args.join(" "))?.slice(1) ?? []

describe("CI levels", () => {
  it("run every test file in the full or the extended level", () => {
    assert.isNotEmpty(files)
    const covered = new Set(suitesOf("full", "extended").flatMap(projectsOf).flatMap(filesOf))
    assert.deepStrictEqual(files.filter((file) => !covered.has(file)), [])
  })

  it("run the examples' tests, through the files that import them", () => {
    const importers = files.filter((file) => file.startsWith("test/examples/"))
      .map((file) => Fs.readFileSync(Path.join(root, file), "utf8")).join("")
    const examples = Fs.globSync("examples/**/*.test.ts", { cwd: root, exclude: ["**/node_modules"] })
    assert.isNotEmpty(examples)
    assert.deepStrictEqual(examples.filter((file) => !importers.includes(`import "../../${file}"`)), [])
  })

  it("name only existing files in the gate, because vitest ignores a filter that matches nothing", () => {
    for (const [project, listed] of Object.entries(Gate)) assert.includeMembers(filesOf(project), [...listed])
  })

  it("run the slow unit tests in the gate", () => {
    assert.includeMembers(suitesOf("gate").flatMap(projectsOf).flatMap(filesOf), [...Slow.files])
  })

  it("check every release's API and data in the gate, and upgrade from each", () => {
    const argsOf = (prefix: string, ...levels: Array<Levels.Level>) =>
      suitesOf(...levels).filter(({ name }) => name.startsWith(prefix)).flatMap(({ args }) => args)
    const releases = Fs.readdirSync(Path.join(root, "test/compat")).filter((name) => /^\d/.test(name))
    for (const release of ["0.1.0", ...releases]) {
      assert.includeMembers(argsOf(`compat-${release}`, "gate"), ["api", "data"], release)
    }
    for (const release of releases) assert.isNotEmpty(argsOf(`upgrade-${release}`, "full", "extended"), release)
  })

  it("have every stage in the hosted workflow", () => {
    const listed = /^ +stages: \[(.*)\]$/m.exec(Fs.readFileSync(Path.join(root, ".github/workflows/ci.yml"), "utf8"))
    assert.sameMembers(listed?.[1]?.split(/,? /) ?? [], Levels.stages.full.map(({ name }) => name))
  })
})
