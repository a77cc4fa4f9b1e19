import * as NodeCrypto from "@effect/platform-node/NodeCrypto"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Redacted from "effect/Redacted"
import * as Scope from "effect/Scope"
import { Keys } from "../../../src/library/cluster/keys/Keys.ts"
import * as NodeCipher from "../../../src/library/member/NodeCipher.ts"
import * as Keyring from "../../../src/library/membership/Keyring.ts"
import { Catalog } from "../../../src/platform/catalog/Catalog.ts"
import { CatalogNode } from "../../../src/platform/catalog/CatalogNode.ts"
import * as Lazy from "../../../src/platform/lazy/Lazy.ts"
import * as SealedBackup from "../../../src/platform/secrets/SealedBackup.ts"
import * as Sealing from "../../../src/platform/secrets/Sealing.ts"
import * as SecretRecord from "../../../src/platform/secrets/SecretRecord.ts"
import * as Secrets from "../../../src/platform/secrets/Secrets.ts"
import { CatalogCluster } from "../catalog/CatalogCluster.ts"

await Effect.runPromise(Lazy.preload)

const keyOf = (n: number) => Redacted.make(new Uint8Array(32).fill(n))

const start = (...ids: ReadonlyArray<string>): CatalogCluster => {
  const cluster = new CatalogCluster({ seed: 1, ids, kinds: [Sealing.kind, SecretRecord.kind] })
  cluster.world.runFor(100)
  cluster.reign(1, "a")
  cluster.world.runFor(500)
  return cluster
}

/** Starts the services on a node with only the given keys, as after a restart. */
const boot = (cluster: CatalogCluster, id: string, ...keys: ReadonlyArray<number>) => {
  const options = { given: keys.map(keyOf), saved: undefined, save: () => Effect.void }
  const keyring = cluster.get(Effect.provide(Keyring.make(options), NodeCipher.layer))?.keyring
  const layer = Layer.merge(Secrets.layer, Sealing.layerKeys).pipe(
    Layer.provideMerge(Sealing.layer),
    Layer.provideMerge([
      Layer.succeed(Catalog, cluster.catalog(id)),
      Layer.succeed(CatalogNode, cluster.partsOf(id)),
      Layer.succeed(Keys, { list: Effect.succeed([]), apply: () => Effect.succeed([]) }),
      keyring === undefined ? Layer.empty : Layer.succeed(Keyring.Keyring, keyring),
      NodeCipher.layer,
      NodeCrypto.layerDigest
    ])
  )
  const context = cluster.get(Layer.buildWithScope(Layer.fresh(layer), Scope.makeUnsafe()))
  const { open } = Context.get(context, Sealing.Sealing)
  const secrets = Context.get(context, Secrets.Secrets)
  return {
    secrets,
    keys: Context.get(context, Keys),
    backup: cluster.get(Effect.provideContext(SealedBackup.make([SealedBackup.secrets]), context)),
    set: (name: string, value: string) => cluster.get(secrets.set(name, Redacted.make(value))),
    values: () =>
      Object.fromEntries(
        cluster.get(cluster.catalog(id).values(SecretRecord.kind)).flatMap(([, { name, sealed }]) =>
          sealed === undefined ? [] : [[name, Redacted.value(cluster.get(open(sealed)))]]
        )
      ),
    rotate: (to: number) => {
      assert.isDefined(keyring)
      const old = keyring.ring.primary().id
      cluster.get(keyring.use(cluster.get(keyring.install(keyOf(to))).id))
      cluster.get(keyring.remove(old))
      cluster.world.runFor(500)
    }
  }
}

describe("sealed secrets", () => {
  it("can be read with the latest key alone after several rotations", () => {
    const cluster = start("a", "b")
    const a = boot(cluster, "a", 1)
    a.set("FIRST", "\uFEFFone ü\n🔑")
    a.rotate(2)
    a.set("SECOND", "two")
    a.rotate(3)
    a.rotate(4)
    assert.deepStrictEqual(boot(cluster, "b", 4).values(), { FIRST: "\uFEFFone ü\n🔑", SECOND: "two" })
    assert.deepStrictEqual(cluster.get(boot(cluster, "b", 9).secrets.list).map(({ status }) => status), [
      "unreadable",
      "unreadable"
    ])
  })

  it("are named in the error when too few nodes can store them", () => {
    const cluster = start("a", "b")
    const a = boot(cluster, "a", 1)
    a.set("FIRST", "one")
    cluster.net.partition(["10.0.0.97"], ["10.0.0.98"])
    const { message } = cluster.error(a.secrets.set("API_KEY", Redacted.make("two")))
    assert.match(message, /^API_KEY was written to disk on only 1 of the 2 required nodes/)
    assert.match(cluster.error(a.secrets.remove("FIRST", { force: true })).message, /^the removal of FIRST was written/)
  })

  it("merge after a partition in which one side removed the key that the other side kept using", () => {
    const cluster = start("a", "b")
    const [a, b] = [boot(cluster, "a", 1), boot(cluster, "b", 1)]
    cluster.tellGone(["a"], ["b"])
    cluster.tellGone(["b"], ["a"])
    cluster.reign(2, "b", { to: ["b"] })
    a.rotate(2)
    a.set("LEFT", "left")
    a.set("BOTH", "earlier")
    cluster.world.runFor(100)
    b.set("BOTH", "later")
    assert.deepStrictEqual(b.values(), { BOTH: "later" })
    b.rotate(2)
    cluster.tellMembers()
    cluster.reign(3, "a")
    cluster.world.runFor(6000)
    for (const id of ["a", "b"]) assert.deepStrictEqual(boot(cluster, id, 2).values(), { LEFT: "left", BOTH: "later" })
  })

  it("block the removal of a key until they can be read without it", () => {
    const cluster = start("a", "b")
    boot(cluster, "b", 1).set("TOKEN", "value")
    cluster.kill("a")
    const remove = boot(cluster, "b", 2, 1).keys.apply({ _tag: "Remove", id: "", force: true })
    assert.strictEqual(cluster.error(remove)._tag, "KeysUnready")
    cluster.tellMembers()
    cluster.reign(2, "b")
    cluster.get(remove)
    assert.deepStrictEqual(boot(cluster, "b", 2).values(), { TOKEN: "value" })
  })

  it("are restored with the current key or the passphrase, and never replace a newer value", () => {
    const source = start("a")
    const origin = boot(source, "a", 1)
    origin.set("TOKEN", "saved")
    origin.rotate(2)
    const passphrase = { salt: "0".repeat(32), key: "1".repeat(64) }
    const [saved] = source.get(origin.backup.save(passphrase))
    assert.isDefined(saved)
    const target = start("a")
    const retired = boot(target, "a", 1)
    assert.strictEqual(target.error(retired.backup.restore({ saved }))._tag, "BackupLocked")
    const wrong = { ...passphrase, key: "2".repeat(64) }
    assert.strictEqual(target.error(retired.backup.restore({ saved, passphrase: wrong }))._tag, "BackupLocked")
    target.get(retired.backup.restore({ saved, passphrase, dryRun: true }))
    assert.deepStrictEqual(retired.values(), {})
    target.get(retired.backup.restore({ saved, passphrase }))
    assert.deepStrictEqual(retired.values(), { TOKEN: "saved" })
    retired.set("TOKEN", "newer")
    assert.strictEqual(target.get(retired.backup.restore({ saved, passphrase })).outcome, "kept")
    assert.deepStrictEqual(retired.values(), { TOKEN: "newer" })
    const empty = start("a")
    const current = boot(empty, "a", 2)
    empty.get(current.backup.restore({ saved }))
    assert.deepStrictEqual(current.values(), { TOKEN: "saved" })
  })

  it("are restored as an immediate change after a gradual rotation", () => {
    const source = start("a")
    const origin = boot(source, "a", 1)
    origin.set("TOKEN", "old")
    source.get(origin.secrets.set("TOKEN", Redacted.make("new"), { gradual: true }))
    const [saved] = source.get(origin.backup.save(undefined))
    assert.isDefined(saved)
    assert.notProperty(JSON.parse(saved.record), "immediateAt")
    const target = start("a")
    const restored = boot(target, "a", 1)
    target.get(restored.backup.restore({ saved }))
    assert.deepStrictEqual(restored.values(), { TOKEN: "new" })
  })

  it("require a key and a valid value", () => {
    const cluster = start("a", "b")
    const a = boot(cluster, "a", 1)
    const failure = (value: string, { secrets } = a) => cluster.error(secrets.set("A", Redacted.make(value)))._tag
    assert.strictEqual(failure("value", boot(cluster, "a")), "KeyRequired")
    for (const value of ["", "a\0b", "\ud800", "é".repeat(8193)]) assert.strictEqual(failure(value), "Invalid")
    a.set("A", "x".repeat(16_384))
    assert.lengthOf(a.values()["A"] ?? "", 16_384)
  })
})
