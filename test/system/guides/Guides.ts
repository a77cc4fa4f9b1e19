/** Says how each guide is run: by `Script`, with what the page takes for granted, or by another test. */
import { pages } from "../../../src/build/docs/Repository.ts"
import { type Block, blocksOf } from "../../docs/CodeBlocks.ts"

export interface Setup {
  /** Commands to run first. `start_node` starts a node with a key, and `deploy_hello NAME` a function on it. */
  readonly before: string
  /** Replaces the placeholders in the page's commands, and adds the steps that it gives only in words. */
  readonly edits?: ReadonlyArray<readonly [from: string, to: string]>
}

/** The new key until it is used, and then the old one. */
const unusedKey = `"$(shoal key list --key-file cluster.key | awk '$6 == 0 { print $1 }')"`

const laterBackup = "shoal backup ~/before-restore.tar"

const setups: Readonly<Record<string, Setup>> = {
  "getting-started/installation": {
    // `install/main.ts` runs the same commands with a Git URL.
    before: "unset npm_config_prefix",
    edits: [["git+URL", `"$TARBALL"`]]
  },
  "getting-started/quick-start": { before: "" },
  "getting-started/whole-app": { before: "", edits: [["openssl rand", "start_node\nopenssl rand"]] },
  "functions/effect": { before: "start_node; ln -s ../node_modules ." },
  "operations/production": { before: "for n in 1 2 3; do ip address add 10.0.0.$n/32 dev lo; done" },
  "operations/https": { before: "shoal key generate --out ~/cluster.key" },
  "operations/security": { before: "", edits: [["NEW", unusedKey], ["OLD", unusedKey]] },
  "operations/monitoring": {
    before: "start_node; deploy_hello hello; deploy_hello shop; answer=http://127.0.0.1:8080/function/hello"
  },
  "operations/backup": {
    before: "start_node; deploy_migration 1; mount -t tmpfs tmpfs /mnt; mkdir /mnt/backups",
    edits: [[laterBackup, `deploy_migration 2\n${laterBackup}`]]
  },
  "operations/upgrading": { before: "" }
}

export const setupOf = (name: string): Setup =>
  setups[name] ?? { before: name.startsWith("library/") ? "" : "start_node" }

/** The sections that need more than one machine, each with the test that takes its commands from the page. */
export const elsewhere = [
  ["functions/projects", "Deploying from CI", "test/system/e2e/Projects.test.ts"],
  ["operations/going-live", "Create the cluster", "test/system/hosting/GoingLiveMain.ts"],
  ["operations/going-live", "Deploy a site", "test/system/hosting/GoingLiveMain.ts"],
  ["operations/going-live", "Deploy from CI", "test/system/hosting/GoingLiveMain.ts"],
  ["operations/going-live", "Replace a machine", "test/system/hosting/GoingLiveMain.ts"],
  ["operations/production", "systemd", "test/system/hosting/GoingLiveMain.ts"],
  ["operations/upgrading", "Upgrade over SSH", "test/system/hosting/OperationsMain.ts"]
] as const

/** The code that is left to `Script`. */
export const blocksToRun = (name: string): ReadonlyArray<Block> =>
  blocksOf(`docs/${name}.md`).filter(({ section }) =>
    !elsewhere.some(([page, heading]) => page === name && heading === section)
  )

/** Every guide. `Embedding.io.test.ts` follows the tutorial, and compares its whole output. */
export const names: ReadonlyArray<string> = pages
  .flatMap((page) => /^docs\/((?:getting-started|functions|operations|library)\/.+)\.md$/.exec(page)?.[1] ?? [])
  .filter((name) => name !== "library/tutorial")
