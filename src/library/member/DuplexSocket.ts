/** The one part of `NodeSocket` that a member needs. Bundlers keep every export of a dynamically imported module. */
export { fromDuplex } from "@effect/platform-node/NodeSocket"
