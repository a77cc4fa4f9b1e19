import { it } from "@effect/vitest"
import * as Installed from "../../tools/Installed.ts"
import * as GoingLive from "./GoingLive.ts"

it("the going-live guide leads to an HTTPS site that survives an upgrade, a reboot and a replacement", ({ signal }) =>
  GoingLive.follow([12], Installed.get(), signal))
