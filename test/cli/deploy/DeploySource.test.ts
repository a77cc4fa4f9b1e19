import { expect, it } from "@effect/vitest"
import * as DeploySource from "../../../src/cli/deploy/DeploySource.ts"

it.each([
  ["git@github.com:Acme/Shop.git", "github.com/acme/shop"],
  ["ssh://git@github.com:22/acme/shop.git/", "github.com/acme/shop"],
  ["https://x-access-token:hunter2@github.com/acme/shop?token=hunter2", "github.com/acme/shop"],
  ["https://user:123/hunter2@github.com/acme/shop", undefined],
  ["user:hunter2@github.com:acme/shop", "github.com/acme/shop"],
  ["/srv/git/shop.git", undefined],
  ["file:///srv/git/shop.git", undefined]
])("records the remote %s without its credentials", (url, expected) => {
  expect(DeploySource.normalizeRemote(url)).toBe(expected)
})
