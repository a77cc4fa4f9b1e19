/** Deploys a translated project whose routes are independent. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import * as Path from "node:path"
import * as Project from "../../bundler/Project.ts"
import { LocalCluster, shoal } from "./LocalCluster.ts"

let cluster: LocalCluster
beforeAll(async () => void (cluster = await LocalCluster.start(1)))
afterAll(() => cluster?.stop())

it("stops a deploy that breaks a route which loads, unless that is accepted", async () => {
  const node = cluster.node("n1")
  const directory = Path.join(cluster.folder, "shop")
  const works = `export const GET = () => new Response(process.env.GREETING ?? "ok")`
  const broken = `JSON.parse("")\n${works}`
  const deploy = async (files: Record<string, string>, ...flags: ReadonlyArray<string>) => {
    Project.write(directory, files)
    const { code, stderr } = await shoal(["deploy", directory, "--server", node.http, ...flags])
    const statuses = await Promise.all(
      ["pay", "mail"].map(async (name) => (await node.call(`/function/shop/api/${name}`)).status)
    )
    return { code, stderr, statuses }
  }
  Project.write(directory, { "api/hello.mjs": works, "api/pay.mjs": works, "api/mail.mjs": broken })
  expect((await shoal(["init", directory])).code).toBe(0)
  expect(await deploy({})).toMatchObject({ code: 0, statuses: [200, 500] })
  expect(await deploy({ "api/hello.mjs": `${works}\n` })).toMatchObject({ code: 0, statuses: [200, 500] })
  expect(await deploy({ "api/pay.mjs": broken }))
    .toEqual({ code: 1, statuses: [200, 500], stderr: expect.stringContaining("--accept-route api/pay.mjs") })
  expect(await deploy({ "api/mail.mjs": works }, "--accept-route=/api/pay")).toMatchObject({
    code: 0,
    statuses: [500, 200]
  })
  expect(await deploy({ "api/mail.mjs": broken })).toMatchObject({ code: 1, statuses: [500, 200] })
})
