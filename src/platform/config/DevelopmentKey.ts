/** The key that encrypts secrets in `shoal dev` when there is no cluster key. `shoal dev` does not generate a cluster
 * key, because other programs would then need that key to join the development cluster. */
import * as Result from "effect/Result"
import { randomBytes } from "node:crypto"
import * as Path from "node:path"
import * as ClusterKey from "../../library/membership/ClusterKey.ts"
import * as DataDirectory from "../../os/DataDirectory.ts"
import * as TextFile from "../../os/text/TextFile.ts"

const fileIn = (dataDir: string): string => Path.join(dataDir, "dev-secrets.key")

export const read = (dataDir: string): ClusterKey.Secret | undefined => {
  const text = TextFile.readSync(fileIn(dataDir))
  return text === undefined ? undefined : Result.getOrUndefined(ClusterKey.parse(text))
}

/** Puts the same key in each data directory, reusing the key of an earlier run if there is one. */
export const install = async (dataDirs: ReadonlyArray<string>): Promise<void> => {
  const saved = dataDirs.map(read).find((key) => key !== undefined)
  const text = saved === undefined ? randomBytes(32).toString("base64") : ClusterKey.format(saved)
  await Promise.all(dataDirs.map(async (dataDir) => {
    await DataDirectory.make(dataDir)
    await DataDirectory.put(fileIn(dataDir), Buffer.from(text))
  }))
}
