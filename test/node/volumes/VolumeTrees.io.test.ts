/** Changes generated trees at random, and checks that snapshots and moves reproduce them exactly. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import { createCipheriv, hash } from "node:crypto"
import * as Fs from "node:fs"
import { chunkBytes } from "../../../src/contract/protocol/Volume.ts"
import * as VolumeDisk from "./VolumeDisk.ts"

/** Paths are in Latin-1, so that each character is one byte. */
const bytes = (path: string) => Buffer.from(path, "latin1")
const utf8 = (text: string) => Buffer.from(text).toString("latin1")
const names = ["a", "a-b", "a.b", "a b", "b", "caf\xe9", "caf\xe8", "\n", "-wal", "a-wal", "%2F", "\\", "x".repeat(255)]
  .concat(["é", "😀", "\uffff", "\ufffd", "\ufeffa"].map(utf8))
const sizes = [0, 1, 200, 4096, 32_768, 32_769, chunkBytes - 1, chunkBytes, chunkBytes + 1, 3 * chunkBytes + 77]

const list = (directory: string): ReadonlyArray<string> =>
  Fs.readdirSync(bytes(directory), "latin1").sort().map((name) => `${directory}/${name}`)
    .flatMap((path) => [path, ...Fs.lstatSync(bytes(path)).isDirectory() ? list(path) : []])

const describeTree = (root: string) => {
  const inodes = new Map<number, string>()
  return list(root).map((path) => {
    const [stats, name] = [Fs.lstatSync(bytes(path)), path.slice(root.length)]
    if (!inodes.has(stats.ino)) inodes.set(stats.ino, name)
    const content = stats.isFile()
      ? hash("sha1", Fs.readFileSync(bytes(path)))
      : stats.isSymbolicLink() && Fs.readlinkSync(bytes(path), "latin1")
    return { name, content, mode: stats.mode, mtimeMs: Math.floor(stats.mtimeMs), first: inodes.get(stats.ino) }
  })
}

const pick = <A>(items: ReadonlyArray<A>) =>
  Effect.map(Random.nextIntBetween(0, items.length - 1), (at) => items[at] ?? assert.fail("nothing to pick"))

const change = Effect.fnUntraced(function*(root: string) {
  const all = list(root)
  const having = (test: (stats: Fs.Stats) => boolean) => all.filter((path) => test(Fs.lstatSync(bytes(path))))
  const files = having((stats) => stats.isFile())
  const path = `${yield* pick([root, ...having((stats) => stats.isDirectory())])}/${yield* pick(names)}`
  const [file, size, salt] = [yield* pick([path, ...files]), yield* pick(sizes), yield* Random.nextIntBetween(0, 255)]
  const noise = createCipheriv("aes-128-ctr", Buffer.alloc(16, salt), Buffer.alloc(16)).update(Buffer.alloc(size))
  const [offset, target] = [yield* pick(sizes), yield* pick([...names, "/etc/passwd", ".."])]
  const overwrite = (content: Buffer) => {
    Fs.chmodSync(bytes(file), 0o644)
    const descriptor = Fs.openSync(bytes(file), "r+")
    Fs.writeSync(descriptor, content, 0, content.length, offset)
    Fs.closeSync(descriptor)
  }
  const creations = [
    () => Fs.writeFileSync(bytes(path), noise),
    () => Fs.writeFileSync(bytes(path), noise, { mode: 0o755 }),
    () => Fs.mkdirSync(bytes(path), 0o750),
    () => Fs.symlinkSync(bytes(target), bytes(path))
  ]
  const edits = file === path || file.startsWith(`${path}/`) ? [] : [
    () => Fs.linkSync(bytes(file), bytes(path)),
    () => Fs.renameSync(bytes(file), bytes(path)),
    () => Fs.chmodSync(bytes(file), 0o444),
    () => overwrite(noise.subarray(0, 5000)),
    () => overwrite(Buffer.alloc(size)),
    () => [overwrite(Buffer.alloc(0)), Fs.truncateSync(bytes(file), 3 * size)]
  ]
  const action = yield* pick<() => unknown>([...creations, ...edits])
  yield* Effect.promise(() => Fs.promises.rm(bytes(path), { recursive: true, force: true }))
  action()
})

const seeds = Array.from({ length: Number(process.env["SHOAL_TREE_SEEDS"] ?? 6) }, (_, at) => at + 1)

it.live.each(seeds)("restores and moves the tree of seed %i", (seed) =>
  Effect.gen(function*() {
    const { data, pass, restore } = yield* VolumeDisk.make(seed % 3 !== 0)
    let base: string | undefined
    for (let round = 0; round < 4; round++) {
      yield* Effect.replicateEffect(change(data), 30)
      const { index, isAtomic } = yield* pass(round % 2 === 0 ? { _tag: "paused", maxMs: 10_000 } : { _tag: "stopped" })
      assert.isTrue(isAtomic)
      assert.deepStrictEqual(describeTree(yield* restore(`round-${round}`, { index })), describeTree(data))
      const moved = yield* restore("moved", { base, index, isDraft: round < 3 })
      if (round === 3) assert.deepStrictEqual(describeTree(moved), describeTree(data))
      base = index
    }
  }).pipe(Random.withSeed(seed), Effect.scoped))

it.live("keeps holes, and the mode of a read-only directory", () =>
  Effect.gen(function*() {
    const { data, pass, restore } = yield* VolumeDisk.make()
    Fs.mkdirSync(`${data}/locked`)
    Fs.writeFileSync(`${data}/locked/sparse`, "start")
    Fs.truncateSync(`${data}/locked/sparse`, 64 * 2 ** 20)
    Fs.chmodSync(`${data}/locked`, 0o555)
    const copy = yield* restore("copy", yield* pass({ _tag: "stopped" }))
    assert.deepStrictEqual(describeTree(copy), describeTree(data))
    assert.isBelow(Fs.statSync(`${copy}/locked/sparse`).blocks * 512, 65_536)
  }).pipe(Effect.scoped))

it.live("reads only what has changed, and only inside the volume's directories", () =>
  Effect.gen(function*() {
    const { data, pass, root } = yield* VolumeDisk.make()
    for (const name of ["same", "edited"]) Fs.writeFileSync(`${data}/${name}`, Buffer.alloc(2 * chunkBytes, 1))
    Fs.writeFileSync(`${root}/stray`, "")
    yield* Effect.sleep(50)
    yield* pass({ _tag: "stopped" })
    assert.deepInclude(yield* pass({ _tag: "settled" }), {
      sent: [],
      isAtomic: true,
      omitted: { count: 0, examples: [] }
    })
    Fs.appendFileSync(`${data}/edited`, "more")
    const [header, ...content] = (yield* pass({ _tag: "stopped" })).sent
    assert.include(header, { path: "data/edited" })
    assert.deepStrictEqual(content, ["same", "same", Buffer.from("more")])
  }).pipe(Effect.scoped))
