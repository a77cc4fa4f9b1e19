import { describe, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { isNode, type Node, parse } from "../../src/build/Source.ts"
import * as NodeKinds from "../../src/node/NodeKinds.ts"
import * as Kind from "../../src/platform/catalog/Kind.ts"
import * as KeyChain from "../../src/platform/secrets/KeyChain.ts"

const root = Path.resolve(import.meta.dirname, "../../src")

const childrenOf = (node: Node, key: string): ReadonlyArray<Node> => [node[key]].flat().filter(isNode)

/** One kind shares its name with the gateway through a constant. */
const nameOf = (text: string, node: Node | undefined): unknown =>
  text.slice(node?.start, node?.end) === "KeyChain.kindName" ? KeyChain.kindName : node?.["value"]

/** Finds the options of each `Kind.make` call in a source file. */
const declarationsIn = (text: string) =>
  parse(text).nodes
    .filter(({ start, type }) => type === "CallExpression" && text.startsWith("Kind.make(", start))
    .map((call) => childrenOf(call, "arguments").flatMap((options) => childrenOf(options, "properties")))
    .map((fields) =>
      new Map(fields.map((field) => [childrenOf(field, "key")[0]?.["name"], childrenOf(field, "value")[0]]))
    )
    // A kind that is given another's name only reads that kind's values with another schema.
    .filter((fields) => !/^(?:\w+\.)?name$/.test(text.slice(fields.get("name")?.start, fields.get("name")?.end)))
    .map((fields) => ({
      name: nameOf(text, fields.get("name")),
      rules: [...fields.keys()].filter((key) => key !== "name" && key !== "schema")
    }))

const declared = Fs.globSync("**/*.ts", { cwd: root })
  .filter((file) => Path.basename(file) !== "NodeKinds.ts")
  .map((file) => Fs.readFileSync(Path.join(root, file), "utf8"))
  .filter((text) => text.includes("Kind.make("))
  .flatMap(declarationsIn)

describe("NodeKinds", () => {
  it("registers every declared kind once", () => {
    const names = new Set(declared.map(({ name }) => String(name)))
    expect(NodeKinds.all.map(({ name }) => name).sort()).toEqual([...names].sort())
  })

  it.each(NodeKinds.withoutRules)("loses no rule of %s by registering only its name", (name) => {
    expect(declared.filter((each) => each.name === name)).toEqual([{ name, rules: [] }])
  })

  it.each(NodeKinds.withoutRules)("merges %s as a node that does not know the kind does", (name) => {
    const kind = NodeKinds.all.find((each) => each.name === name)
    const values = [1, 2].flatMap((sequence) =>
      ["{}", "[1]", "not JSON"].map((text): Kind.Value => ({ stamp: { epoch: 1, sequence, master: "a" }, text }))
    )
    for (const a of values) {
      for (const b of values) expect(Kind.merge(kind, a, b)).toEqual(Kind.merge(undefined, a, b))
    }
  })
})
