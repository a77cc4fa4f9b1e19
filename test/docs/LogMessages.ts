/** Finds the warnings and errors that are logged with a constant message. */
import { children, constants, nameOf, property } from "../../src/build/docs/Repository.ts"
import type { Node } from "../../src/build/Source.ts"

const isProblem = (level: string): boolean => ["warn", "error", "fatal"].includes(level.toLowerCase())

export const find = (nodes: ReadonlyArray<Node>): ReadonlyArray<string> =>
  nodes.flatMap((node) => {
    if (property(node, "log").some(isProblem)) return property(node, "message")
    const callee = nameOf(node["callee"])
    const [first, second] = children(node, "arguments")
    if (["logWarning", "logError", "logFatal", "warn"].includes(callee)) return constants(first)
    return callee === "log" && (constants(first).some(isProblem) || nameOf(first) === "level") ? constants(second) : []
  })
