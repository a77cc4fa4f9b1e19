/** Type tests for the messages between threads. `tsc` checks this file, and nothing runs it. */
import type { ControlLink, GatewayApi, GatewayLink } from "../../src/contract/LinkApi.ts"
import type * as Link from "../../src/contract/protocol/Link.ts"
import type * as Channel from "../../src/os/Channel.ts"

declare const gateway: ControlLink
declare const control: GatewayLink
declare const manifest: Link.Version
declare const allButSync: Omit<Channel.Handlers<GatewayApi>, "sync">
const ignore = () => {}

// Methods
gateway.notify("started", "v1")
// @ts-expect-error: no such method
gateway.notify("begun", "v1")
// @ts-expect-error: the method belongs to the other direction
control.notify("started", "v1")
// @ts-expect-error: a request is not a notification
gateway.notify("locate", "v1")
// @ts-expect-error: a notification has no response
gateway.request("started", "v1", {}, ignore)
// @ts-expect-error: no such method
control.handle({ begun: ignore })
// @ts-expect-error: a handler is missing
allButSync satisfies Channel.Handlers<GatewayApi>

// Payloads
void gateway.ask("resolve", { name: "hello", ref: undefined })
// @ts-expect-error: a field is missing
void gateway.ask("resolve", { name: "hello" })
// @ts-expect-error: the payload of another method
gateway.notify("evicted", "v1")
// @ts-expect-error: the handler expects another payload
control.handle({ started: (_version: number) => {} })

// Responses
control.handle({ repair: (_, reply) => reply.end(true) })
// @ts-expect-error: the response of another method
control.handle({ repair: (_, reply) => reply.end("/bundle") })
// @ts-expect-error: undefined is reserved for a missing response
control.handle({ repair: (_, reply) => reply.end(undefined) })
gateway.request("locate", "v1", {}, (located) => located?.lease)
// @ts-expect-error: no such field
gateway.request("locate", "v1", {}, (located) => located?.path)
// @ts-expect-error: the response may be missing
gateway.request("locate", "v1", {}, (located) => located.lease)

// Chunks and cancellation
gateway.handle({ task: (_, reply) => reply.write({ _tag: "Started" }) })
// @ts-expect-error: the chunk of another method
gateway.handle({ task: (_, reply) => reply.write(new Uint8Array()) })
// @ts-expect-error: the method does not stream
control.handle({ repair: (_, reply) => reply.write(true) })
control.request("startupCheck", { manifest }, { onChunk: (result) => result.tookMs }, ignore).cancel("live")
// @ts-expect-error: no such reason
control.request("startupCheck", { manifest }, {}, ignore).cancel("dead")
