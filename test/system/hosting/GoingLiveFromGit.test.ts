import { it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Installed from "../../tools/Installed.ts"
import * as GoingLive from "./GoingLive.ts"

it("the going-live guide works on Debian 12 and 13, with a CLI installed from the Git URL", async ({ signal }) => {
  using prefix = Fs.mkdtempDisposableSync(Path.join(tmpdir(), "shoal-from-git-"))
  await GoingLive.follow([12, 13], Installed.installFromGit(prefix.path), signal)
})
