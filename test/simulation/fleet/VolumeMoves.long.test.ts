import { describe, expect, it } from "vitest"
import { Watched } from "./Watched.ts"

describe("a command that arrives while its volume moves", () => {
  it.each([
    { action: "snapshot", body: {} },
    { action: "move", body: { node: "n3" } },
    { action: "move", body: { node: "n2" } },
    { action: "restore", body: { node: "n3" } }
  ])("runs on the new owner: $action $body", ({ action, body }) => {
    using fleet = new Watched(3)
    const route = "/system/volumes/notes"
    fleet.deploy(1, "notes", "notes", { options: { runtime: "process", volumes: ["data"] } })
    fleet.command(`${route}/move`, { node: "n1" })
    fleet.request(1, "/volume/notes", { text: "first" })
    fleet.command(`${route}/snapshot`, {})
    const moving = fleet.send(1, `${route}/move`, { node: "n2" })
    fleet.world.runFor(15)
    expect(moving?.pollUnsafe()).toBeUndefined()
    fleet.command(`${route}/${action}`, body)
    fleet.world.runFor(120_000)
    expect(JSON.parse(fleet.request(1, "/system/volumes").body)).toMatchObject([{ node: body.node ?? "n2" }])
    expect(fleet.doctor()).not.toContain("volumes")
  })
})
