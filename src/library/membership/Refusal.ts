/** Recognizes a refused connection, which suggests that the peer's process has exited. */
import * as Predicate from "effect/Predicate"
import type * as Socket from "effect/socket/Socket"

export const isRefusal = ({ reason }: Socket.SocketError): boolean =>
  reason._tag === "SocketOpenError" && Predicate.hasProperty(reason.cause, "code") &&
  reason.cause.code === "ECONNREFUSED"
