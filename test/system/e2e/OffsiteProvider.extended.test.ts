/** Moves backups between two providers that have a bucket of the same name. */
import { expect, it, onTestFinished, vi } from "vitest"
import { BackupSite } from "./BackupSite.ts"
import * as S3Server from "./S3Server.ts"

/** Keeps the node from reaching Amazon. */
const withoutDns = `import dns from "node:dns"
const { lookup } = dns
dns.lookup = (host, ...rest) =>
  /^[0-9.]+$/.test(host) ? lookup(host, ...rest) : process.nextTick(rest.at(-1), new Error("no DNS"))`

it("sends nothing to the old provider after a move to Amazon", async () => {
  await using site = await BackupSite.make({
    execArgv: [`--import=data:text/javascript,${encodeURIComponent(withoutDns)}`]
  })
  const old = await S3Server.start(site.at("s3"), "backups", "minio")
  onTestFinished(old.stop)
  onTestFinished(() => void vi.unstubAllEnvs())
  for (const name of ["NO_PROXY", "no_proxy"]) vi.stubEnv(name, "*")
  await site.up()
  await site.deploy()
  vi.stubEnv("AWS_ACCESS_KEY_ID", S3Server.credentials.accessKeyId)
  vi.stubEnv("AWS_SECRET_ACCESS_KEY", S3Server.credentials.secretAccessKey)
  await site.enable("s3://backups/shop", `--endpoint=${old.endpoint}`)
  const onRequest = old.state.isFailing = vi.fn(() => true)
  vi.stubEnv("AWS_ACCESS_KEY_ID", "another-key")
  expect(await site.run(`offsite enable s3://backups/shop --region=eu-central-1 ${site.passphrase}`, 1))
    .toMatch(/s3\.eu-central-1\.amazonaws\.com[^]*no DNS/)
  expect(onRequest).not.toHaveBeenCalled()
})
