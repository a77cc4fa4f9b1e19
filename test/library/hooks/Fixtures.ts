/** Members for the tests of event handlers. */
import * as Member from "../../../src/library/swim/Member.ts"

export const member = (name: string, changes: Partial<Member.Member> = {}): Member.Member => ({
  id: Member.id(name),
  bootId: 1,
  startedAt: 0,
  address: { host: "127.0.0.1", port: 7946 },
  meta: new Uint8Array(),
  incarnation: 0,
  status: "alive",
  ...changes
})

export const metadata = (tags: Readonly<Record<string, string>>): Uint8Array =>
  new TextEncoder().encode(JSON.stringify({ release: "1", tags }))
