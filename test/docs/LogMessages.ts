/** Finds the warnings and errors that are logged with a constant message. */
import type { Node } from "../tools/Source.ts"
import { children, constants, nameOf, property } from "./Repository.ts"

const isProblem = (level: string): boolean => ["warn", "error", "fatal"].includes(level.toLowerCase())

export const find = (nodes: ReadonlyArray<Node>): ReadonlyArray<string> =>
  nodes.flatMap((node) => {
    if (property(node, "log").some(isProblem)) return property(node, "message")
    const callee = nameOf(node["callee"])
    const [first, second] = children(node, "arguments")
    if (["logWarning", "logError", "logFatal", "warn"].includes(callee)) return constants(first)
    return callee === "log" && (constants(first).some(isProblem) || nameOf(first) === "level") ? constants(second) : []
  })
