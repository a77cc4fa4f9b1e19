/** What watches must do. */
import assert from "node:assert/strict"
import type { Kv } from "shoal/kv"

const done = { done: true, value: undefined }
const valueOf = async <A>(watch: AsyncIterator<A>): Promise<A> => (await watch.next()).value

export const cases: Readonly<Record<string, (kv: Kv.Transactional) => Promise<void>>> = {
  "a watch yields the value, and then each write, commit, deletion and expiry": async (kv) => {
    const watch = kv.watch("watch/all", { type: "json" })
    assert.equal(await valueOf(watch), null)
    await kv.put("watch/all", "[1]")
    assert.deepEqual(await valueOf(watch), [1])
    await kv.put("watch/other", "")
    await kv.transaction((tx) => tx.put("watch/all", "[2]"))
    assert.deepEqual(await valueOf(watch), [2])
    await kv.delete("watch/all")
    assert.equal(await valueOf(watch), null)

    await kv.put("watch/all", "3")
    assert.equal(await valueOf(watch), 3)
    await kv.touch("watch/all", { expirationTtl: 0.2 })
    for await (const value of watch) if (value === null) break
    assert.deepEqual(await watch.next(), done)
  },

  "watchers of one key never go back, start with the latest write, and end with the last": async (kv) => {
    const follow = async (least: number): Promise<void> => {
      let last = least - 1
      for await (const value of kv.watch("watch/count")) {
        assert.ok(Number(value) > last, `${value} after ${last}`)
        last = Number(value)
        if (last === 30) return
      }
      assert.fail("the watch ended")
    }
    const watchers = [follow(0)]
    for (let i = 0; i < 30; i++) watchers.push(follow(await kv.increment("watch/count")))
    await Promise.all(watchers)
  },

  "a waiting watch ends by its signal or by return, and its neighbor goes on": async (kv) => {
    const controller = new AbortController()
    const aborted = kv.watch("watch/end", { signal: controller.signal })
    const returned = kv.watch("watch/end")
    const kept = kv.watch("watch/end")
    for (const watch of [aborted, returned, kept]) await watch.next()

    const waiting = Promise.all([aborted.next(), returned.next()])
    controller.abort()
    await returned.return?.()
    assert.deepEqual(await waiting, [done, done])
    assert.deepEqual(await kv.watch("watch/end", { signal: controller.signal }).next(), done)
    await kv.put("watch/end", "new")
    assert.equal(await valueOf(kept), "new")
    await kept.return?.()
  },

  "each watcher gets its own bytes": async (kv) => {
    await kv.put("watch/bytes", Uint8Array.of(7))
    const watches = [1, 2, 3].map(() => kv.watch("watch/bytes", "arrayBuffer"))
    const values = await Promise.all(watches.map(async (watch) => new Uint8Array(await valueOf(watch) ?? [])))
    for (const [index, bytes] of values.entries()) bytes.fill(index + bytes.length)
    assert.deepEqual(values.map((bytes) => [...bytes]), [[1], [2], [3]])
    for (const watch of watches) await watch.return?.()
  },

  "a watch fails for a bad argument, or a value that is too large or not JSON": async (kv) => {
    const call = (...values: ReadonlyArray<unknown>) => Reflect.apply(Reflect.get(kv, "watch"), kv, values).next()
    const mistakes = [[""], [["a"]], ["a", { prefix: true }], ["a", "yaml"], ["a", { signal: 1 }], ["a", () => {}]]
    for (const values of mistakes) await assert.rejects(call(...values), { code: "invalid" })

    await kv.put("watch/bad", "x".repeat(65_536))
    await assert.rejects(call("watch/bad", "json"), SyntaxError)
    const watch = kv.watch("watch/bad")
    assert.equal((await valueOf(watch))?.length, 65_536)
    await kv.put("watch/bad", "x".repeat(65_537))
    await assert.rejects(watch.next(), { code: "too-large" })
    assert.deepEqual(await watch.next(), done)
  }
}
