/** The headers that every response of a version carries: from an instance, to a WebSocket handshake, or from a static
 * site. The gateway's own errors lack them, which is how a client tells the two apart. PURE. */
import type * as Manifest from "../../../contract/Manifest.ts"

/** Adds them to a flat list of names and values. */
export const append = (fields: Array<string>, node: string, manifest: Manifest.Manifest): void => {
  fields.push("X-Shoal-Node", node, "X-Shoal-Version", manifest.version)
}
