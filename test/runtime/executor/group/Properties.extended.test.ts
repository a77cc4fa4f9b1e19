/** Changes each writable property of the globals and the core modules in turn, while a neighbor watches. */
import { assert, describe, it, onTestFinished } from "@effect/vitest"
import * as Path from "node:path"
import process from "node:process"
import * as Corpus from "../../../system/packages/Corpus.ts"
import { evaluate, evaluator, makeFixture, send } from "./Members.ts"

const open = makeFixture()
const shards = [0, 1, 2, 3]

/** Finds the properties by its own rules, so that it can find those that Shoal overlooks. */
const code = `
  const { Proxy, Object, Symbol } = globalThis
  const { is } = Object
  const keyOf = (name) => name[0] === "@" ? Symbol[name.slice(8)] : name
  const follow = (path, length) => {
    let value = path[0] === "globalThis" ? globalThis : require(path[0])
    for (let at = 1; at < length; at++) value = value[keyOf(path[at])]
    return value
  }
  const list = () => {
    // The others refuse to load in a group, or are aliases.
    const modules = require("module").builtinModules.filter((id) => !/^(_|domain$|repl$|sys$)/.test(id))
    const queue = ["globalThis", ...modules].map((id) => [id])
    const seen = new Set([process.env, process.stdin, process.moduleLoadList])
    const paths = []
    for (const path of queue) {
      let owner
      try { owner = follow(path, path.length) } catch { continue }
      if (Object(owner) !== owner || seen.has(owner)) continue
      seen.add(owner)
      for (const key of Reflect.ownKeys(owner)) {
        const name = typeof key === "string" ? key : "@" + key.description
        const { set, value, writable } = Object.getOwnPropertyDescriptor(owner, key)
        const isPrivate = name[0] === "_" && typeof value !== "function"
        const isUnused = key === "prototype" && !/^[A-Z]/.test(owner.name)
        if (keyOf(name) !== key || isPrivate || isUnused || owner === RegExp && set) continue
        if (writable || (set && path.at(-1) !== "prototype")) paths.push([...path, name])
        if (path.length < 2 || (path.length === 2 && key === "prototype")) queue.push([...path, name])
      }
    }
    return paths
  }
  let remembered
  const remember = (path) => void (remembered = follow(path, path.length))
  const isRemembered = (path) => is(remembered, follow(path, path.length))
  const change = (path) => {
    const value = follow(path, path.length)
    const other = Object(value) === value ? new Proxy(value, {})
      : typeof value === "number" ? Math.abs(value - 1) : typeof value === "string" ? value + "x" : !value
    follow(path, path.length - 1)[keyOf(path[path.length - 1])] = other
    remember(path)
  }
  ${evaluator}`

const findOldest = (): string =>
  Path.join(
    Corpus.install(Path.resolve(import.meta.dirname, "../../../system/install/oldest")),
    `node-linux-${process.arch}/bin/node`
  )

describe.runIf(process.platform === "linux").each(["oldest", "newest"])("On the %s Node.js", (release) => {
  it.each(shards)("a neighbor never keeps seeing a change without a report, part %i", async (shard) => {
    const { execPath } = process
    if (release === "oldest") process.execPath = findOldest()
    onTestFinished(() => void (process.execPath = execPath))
    const { failures, notes, pool, start } = await open("without", { nice: 0 })
    let neighbor = await start(code)
    const all = await evaluate(neighbor, "list()") as ReadonlyArray<ReadonlyArray<string>>
    assert.isAbove(all.length, 2500)
    assert.strictEqual(await evaluate(neighbor, "process.version") === process.version, release === "newest")
    let next = await start(code)
    assert.deepStrictEqual(pool.separations.filter(({ cause }) => cause === "unshareable"), [])
    const problems: Array<string> = []
    for (const path of all.filter((_, at) => at % shards.length === shard)) {
      const author = next
      const argument = JSON.stringify(path)
      await evaluate(neighbor, `remember(${argument})`)
      const { error } = await send(author, `change(${argument})`)
      // A load makes the next comparison happen at once.
      next = await start(code)
      const isOwn = async () => (await send(author, `isRemembered(${argument})`)).body === "true"
      // If the neighbor is a suspect too, the change is undone, and traced when it is repeated. An author that
      // has replaced `eval` cannot be asked.
      const isUndone = error === undefined && path.at(-1) !== "eval" && !await isOwn()
      if (isUndone) {
        await send(author, `change(${argument})`)
        if ((await send(neighbor, `isRemembered(${argument})`)).body !== "true") {
          await (await start(code)).stop("it has caused a comparison")
        }
      }
      const isHidden = (await send(neighbor, `isRemembered(${argument})`)).body === "true"
      const isKept = !isUndone || (await isOwn() && notes.splice(0).length > 0)
      await author.stop("done")
      const isReported = pool.separations.some(({ version }) => version === author.version)
      if (!isKept && !isReported) problems.push(`${path.join(".")} was lost`)
      if (neighbor.isClosed) {
        if (!isReported) problems.push(`${path.join(".")} ended the process: ${failures.at(-1)?.cause}`)
        neighbor = await start(code)
        next = await start(code)
      } else if (!isHidden && !notes.includes(`a member has set ${path.join(".")} for the whole group`)) {
        problems.push(`${path.join(".")} is shared`)
      }
    }
    assert.deepStrictEqual(problems, [])
  })
})
