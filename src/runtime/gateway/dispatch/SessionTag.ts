/** Reads and writes the tags that tie a session to an instance. PURE.
 *
 * The client sends the tag with each request, so any node can route the session without shared state. The tag is either
 * stored in a cookie or prefixed to the session ID that the function issued. The prefix is removed before the function
 * sees the ID. */
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import { hash } from "../../../library/swim/TextHash.ts"

export interface Tag {
  readonly node: string
  readonly instance: string
}

export interface Session {
  readonly tag: Tag | undefined
  /** The value of the affinity header, without its tag. */
  readonly key: string | undefined
}

type Version = Pick<Link.Version, "name" | "options">

const tagged = /^shoal\.([0-9a-z]{1,12})\.([0-9a-z]{1,12})\./

export const ofNode = (id: string): string => (hash(id) >>> 0).toString(36)

const format = ({ instance, node }: Tag): string => `shoal.${node}.${instance}.`

const parse = (text = ""): Tag | undefined => {
  const [, node, instance] = tagged.exec(text) ?? []
  return node === undefined || instance === undefined ? undefined : { node, instance }
}

const headerOf = ({ options }: Version): string | undefined => options?.affinity?.split(":")[1]?.toLowerCase()

const cookieOf = ({ name }: Version): string => `shoal-affinity-${name}=`

export const read = (version: Version, headers: HeaderBlock.HeaderBlock): Session => {
  const header = headerOf(version)
  const value = HeaderBlock.get(headers, header ?? "cookie")
  if (header !== undefined) return { tag: parse(value), key: value?.replace(tagged, "") }
  const prefix = cookieOf(version)
  const cookie = value?.split(";").map((part) => part.trim()).find((part) => part.startsWith(prefix))
  return { tag: parse(cookie?.slice(prefix.length)), key: undefined }
}

/** Removes the tag from the session ID in the request headers, which restores the ID that the function issued. */
export const strip = (version: Version, headers: HeaderBlock.HeaderBlock): HeaderBlock.HeaderBlock => {
  const header = headerOf(version)
  const value = header === undefined ? undefined : HeaderBlock.get(headers, header)
  return header === undefined || value === undefined
    ? headers
    : HeaderBlock.set(headers, header, value.replace(tagged, ""))
}

/** Adds an instance's tag to response headers. If the response only echoes a session key that the client chose, that
 * key is left untagged. */
export const add = (
  version: Version,
  headers: ReadonlyArray<HeaderBlock.Pair>,
  { session, tag }: { readonly session: Session; readonly tag: Tag }
): ReadonlyArray<HeaderBlock.Pair> => {
  const header = headerOf(version)
  if (header === undefined) {
    if (session.tag?.instance === tag.instance) return headers
    return [...headers, ["set-cookie", `${cookieOf(version)}${format(tag)}; Path=/; HttpOnly; SameSite=Lax`]]
  }
  return headers.map(([name, value]) => {
    const isIssued = name.toLowerCase() === header && (session.tag !== undefined || value !== session.key)
    return [name, isIssued ? format(tag) + value : value]
  })
}
