/** Checks that the public API is documented and its types are importable, and tests the checker itself. */
import { assert, describe, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { promisify } from "node:util"
import { afterAll, beforeAll } from "vitest"
import * as Declarations from "../src/build/Declarations.ts"
import * as ApiReference from "../src/build/docs/ApiReference.ts"
import * as Repository from "../src/build/docs/Repository.ts"
import { type Files, Surface } from "../src/build/docs/Surface.ts"
import * as Published from "../src/build/Published.ts"

const root = Path.resolve(import.meta.dirname, "..")
const entries = {
  shoal: "index.d.ts",
  "shoal/deploy": "deploy/index.d.ts",
  "shoal/kv": "sdk/kv/index.d.ts",
  "shoal/testing": "testing/index.d.ts"
}
const patience = 600_000

/** Sample user modules, each of which imports only what it needs from the package. */
const exported = {
  leader: `import { Leader } from "shoal"\nexport const leader = Leader.layer()`,
  member: `import { NodeMember } from "shoal"\nexport const member = NodeMember.layer({ name: "a" })`,
  peers: `import { PeerRpc } from "shoal"\nexport const peers = PeerRpc.layer()`,
  own: `import { Effect } from "effect"\nimport { Membership } from "shoal"
export const own = Effect.flatMap(Membership.Membership, ({ self }) => self)`,
  test: `import { Layer } from "effect"\nimport { TestCluster } from "shoal/testing"
export const test = TestCluster.make({ layer: Layer.empty })`
}

const of = (files: Record<string, string>): Surface =>
  new Surface(new Map(Object.entries(files)), { shoal: "index.d.ts" })

describe("The package", () => {
  const project = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-surface-"))
  const folder = Path.join(project, "node_modules/shoal")
  afterAll(() => Fs.rmSync(project, { recursive: true, force: true }))
  let surface = of({})

  let reference: ReadonlyMap<string, string> = new Map()

  beforeAll(() => {
    const files: Files = new Map(
      Declarations.compileIfChanged(folder).map((file) => [Path.relative(folder, file), Fs.readFileSync(file, "utf8")])
    )
    surface = new Surface(files, entries)
    reference = ApiReference.render(files)
    for (const name of ["effect", "@effect"]) {
      Fs.symlinkSync(Path.join(root, "node_modules", name), Path.join(project, "node_modules", name))
    }
    Fs.writeFileSync(Path.join(folder, "package.json"), Published.manifestText(root, "."))
    Fs.writeFileSync(Path.join(project, "package.json"), `{ "type": "module" }`)
  }, patience)

  /** Compiles modules as a user's project does, and returns the errors. */
  const compile = async (modules: Record<string, string>, ...flags: ReadonlyArray<string>): Promise<string> => {
    for (const [name, text] of Object.entries(modules)) Fs.writeFileSync(Path.join(project, `${name}.ts`), text)
    const files = Object.keys(modules).map((name) => `${name}.ts`)
    const options = [...flags, ..."--strict --skipLibCheck --module nodenext --target esnext --outDir out".split(" ")]
    const tsc = Path.join(root, "node_modules/typescript/bin/tsc")
    const { stdout } = await promisify(execFile)(process.execPath, [tsc, ...options, ...files], { cwd: project })
      .catch((error: { readonly stdout: string }) => error)
    return stdout
  }

  it("exports every type and error in its public signatures", () => {
    assert.deepStrictEqual(surface.unnamed(), [])
  })

  it("documents every export", () => {
    assert.deepStrictEqual(surface.undocumented(), [])
  })

  it("exports nothing internal", () => {
    // Move an internal export to a module that no index exports.
    assert.deepStrictEqual(surface.leaked(), [])
  })

  it("lets projects that emit declarations export its layers without annotations", async () => {
    assert.strictEqual(await compile(exported, "--declaration"), "")
  }, patience)

  it("has an up-to-date API reference", () => {
    assert.sameMembers([...Repository.list(ApiReference.directory, ".md")], [...reference.keys()], "run `npm run docs`")
    for (const [page, text] of reference) {
      assert.strictEqual(Repository.read(page), text, `${page}: run \`npm run docs\``)
    }
  })

  it("has examples that compile", async () => {
    const examples = [...reference].flatMap(([page, text]) =>
      Array.from(
        text.matchAll(/^Example:\n\n```ts\n([^]*?)^```/gm),
        ([, code], index) => [`${Path.basename(page, ".md")}-${index}`, code]
      )
    )
    const tags = [...reference.values()].filter((text) => text.includes("@example"))
    assert.deepStrictEqual([examples.length > 20, tags], [true, []])
    const broken = `import { Roles } from "shoal"\nRoles.layerWith({ eligible: "no" })`
    const errors = await compile({ ...Object.fromEntries(examples), broken }, "--noEmit")
    assert.deepStrictEqual(errors.match(/^\S.*/gm)?.map((line) => line.replace(/^broken.*/, "broken")), ["broken"])
  }, patience)
})

describe("The API reference", () => {
  const render = (files: Record<string, string>) =>
    ApiReference.render(
      new Map(Object.entries(files).map(([name, text]) => [`${name}.d.ts`, text])),
      ["Shop", "Bank"].map((name) => (
        { name, entry: "shoal", file: `src/${name}.ts`, topic: "Trade", summary: name, header: `* ${name} (M7).` }
      ))
    ).get("docs/api/Shop.md") ?? ""

  it("shows inherited members with their type arguments, except omitted and overridden ones", () => {
    const Base = `interface Root<T> {\n/** Reads. */\nget(): T }
export interface Base<U> extends Root<Array<U>> { secret: U; size: number }`
    const Shop = `import type * as Base from "./Base.ts"
export interface Shelf extends Omit<Base.Base<string>, "secret"> { size: 1 }`
    assert.include(render({ Base, Shop }), "interface Shelf {\n  /** Reads. */\n  get(): Array<string>\n  size: 1\n}")
  })

  it("links a type under its public name, and fails if it has none", () => {
    const files = {
      Vault: "export interface Safe {}",
      Shop: `import type * as Vault from "./Vault.ts"\nexport declare const open: (safe: Vault.Safe) => void`
    }
    const page = render({ ...files, Bank: `export type { Safe as Bank } from "./Vault.ts"` })
    assert.include(page, "(safe: Bank.Bank) => void\n```\n\nSee [Bank.Bank](Bank.md#bank-1).")
    assert.throws(() => render(files), "Shop.open refers to Vault.Safe, which no page documents")
  })

  it("starts with layers, and ends with errors, whose fields are plain types", () => {
    const page = render({
      Shop: `declare const Sold_base: Schema.Class<Sold, Schema.TaggedStruct<"Sold", {
    readonly to: Schema.optionalKey<Schema.Literals<readonly ["a", "b"]>>;
}>, Cause.YieldableError>;
export declare class Sold extends Sold_base {\n}
export type Price = number
export declare const layer: 1`
    })
    assert.deepStrictEqual(page.match(/(?<=^## ).+/gm), ["layer", "Price", "Sold"])
    assert.include(page, `class Sold extends Error {\n  readonly _tag: "Sold"\n  readonly to?: "a" | "b"\n}`)
    assert.notInclude(page, "M7")
  })
})

describe("A type in a public signature", () => {
  const index = `export * as Shop from "./Shop.ts"`
  const other = `export interface Ware { readonly price: number }\nexport declare class Sold extends Error {}`

  it("is reported if no entry point exports it", () => {
    const mentions = [
      `import type { Ware } from "./Ware.ts"\nexport declare const buy: (ware: Ware) => void`,
      `import type * as Ware from "./Ware.ts"\nexport interface Shop { readonly wares: ReadonlyArray<Ware.Ware> }`,
      `export declare const wares: Map<string, import("./Ware.ts").Ware>`,
      `import type { Ware } from "./Ware.ts"\ndeclare const Base: { new(ware: Ware): object }\nexport declare class Shop extends Base {}`
    ]
    for (const shop of mentions) {
      const { length, 0: found } = of({ "index.d.ts": index, "Shop.d.ts": shop, "Ware.d.ts": other }).unnamed()
      assert.strictEqual(length, 1, shop)
      assert.match(found ?? "", /^Ware\.ts: Ware \(mentioned by shoal\.Shop\.\w+\)$/)
    }
  })

  it("needs no export when indexed, but the member's types do", () => {
    const taken = {
      "index.d.ts": index,
      "Shop.d.ts": `import type { Ware } from "./Ware.ts"\nexport type Price = Ware["price"]`
    }
    const ware = (price: string) =>
      `interface Money {}\ninterface Name {}\nexport interface Ware { readonly price: ${price}; readonly name: Name }`
    assert.deepStrictEqual(of({ ...taken, "Ware.d.ts": ware("number") }).unnamed(), [])
    assert.deepStrictEqual(of({ ...taken, "Ware.d.ts": ware("Money") }).unnamed(), [
      "Ware.ts: Money (mentioned by shoal.Shop.Price)"
    ])
  })

  it("is accepted if re-exported under any name, or used only internally", () => {
    const named = [
      `import type { Ware } from "./Ware.ts"\nexport type { Ware } from "./Ware.ts"\nexport declare const buy: (ware: Ware) => void`,
      `import type * as Other from "./Ware.ts"\nexport type Thing = Other.Ware\nexport declare const buy: (ware: Other.Ware) => void`,
      `import type { Ware } from "./Ware.ts"\n/** @internal */\nexport declare const buy: (ware: Ware) => void`,
      `import type { Ware } from "./Ware.ts"\nexport interface Shop {\n  /** @internal */\n  readonly ware: Ware\n}`
    ]
    for (const shop of named) {
      assert.deepStrictEqual(of({ "index.d.ts": index, "Shop.d.ts": shop, "Ware.d.ts": other }).unnamed(), [], shop)
    }
  })

  it("is reported if undocumented", () => {
    const shop = `/** Sells. */\nexport declare const sell: () => void\nexport declare const buy: () => void`
    assert.deepStrictEqual(of({ "index.d.ts": index, "Shop.d.ts": shop }).undocumented(), [
      "shoal.Shop.buy (Shop.d.ts)"
    ])
  })
})

it("finds an internal export of a public module, also behind a re-export", () => {
  const surface = of({
    "index.d.ts": `export * as Shop from "./Shop.ts"`,
    "Shop.d.ts": `export { stock } from "./Depot.ts"\n/** @internal */\nexport declare const till: number`,
    "Depot.d.ts": `/** @internal */\nexport declare const stock: number\n/** @internal */\nexport declare const van: 1`
  })
  assert.deepStrictEqual(surface.leaked(), ["shoal.Shop.stock", "shoal.Shop.till"])
})
