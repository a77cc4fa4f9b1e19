/** Traces a change to the member and the package that made it. */
import { readFileSync } from "node:fs"
import { getCallSites } from "node:util"
import * as StackTraces from "../StackTraces.ts"
import type { GroupedFunction } from "./GroupedFunction.ts"
import * as GroupedUrl from "./GroupedUrl.ts"

/** Reading bundles blocks the group, so a search covers members of at most this estimated size in all. */
const maxSearchedMb = 512

const packageIn = (location: string | undefined): string | undefined =>
  /.*node_modules\/((?:@[\w.-]+\/)?[\w.-]+)/.exec(location ?? "")?.[1]

/** Returns the part of a member's bundle that precedes the function in a property. */
const findPrefix = (member: GroupedFunction, descriptor: PropertyDescriptor | undefined): Buffer | undefined => {
  const code = Object.values(descriptor ?? {}).find((value) => typeof value === "function")
  if (code === undefined) return undefined
  try {
    const bundle = readFileSync(member.start.bundlePath)
    const at = bundle.indexOf(Function.prototype.toString.call(code))
    return at === -1 ? undefined : bundle.subarray(0, at)
  } catch {
    return undefined // The files of an unloaded member are gone. The change is still reported, without its origin.
  }
}

/** Returns the only suspect whose bundle defines the function in a property. */
export const findAuthor = (
  suspects: ReadonlyArray<GroupedFunction>,
  descriptor: PropertyDescriptor | undefined
): GroupedFunction | undefined => {
  if (suspects.reduce((sum, { sizeMb }) => sum + sizeMb, 0) > maxSearchedMb) return undefined
  const authors = suspects.filter((member) => findPrefix(member, descriptor) !== undefined)
  return authors.length === 1 ? authors[0] : undefined
}

const locateCaller = (member: GroupedFunction): { readonly line: number; readonly column: number } | undefined => {
  const site = getCallSites(32).find(({ scriptName }) => GroupedUrl.findId(scriptName) === member.id)
  return site && { line: site.lineNumber, column: site.columnNumber }
}

/** Returns the subject for a sentence about a member's change: the package that is on the stack or that defines the new
 * function, or else "it". */
export const subjectOf = (member: GroupedFunction, descriptor?: PropertyDescriptor): string => {
  const lines = findPrefix(member, descriptor)?.toString().split("\n")
  const place = locateCaller(member) ?? (lines && { line: lines.length, column: (lines.at(-1)?.length ?? 0) + 1 })
  const name = place && packageIn(StackTraces.sourcesOf(member.start.bundlePath, [place])?.[0])
  return name === undefined ? "it" : `its package ${name}`
}
