import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Events from "../../../src/library/hooks/Events.ts"
import * as NodeSettings from "../../../src/platform/config/NodeSettings.ts"
import { settings } from "../../../src/platform/config/SettingTable.ts"

const resolve = (flags: NodeSettings.Flags = {}, env: Record<string, string> = {}, hostname = "box") =>
  NodeSettings.resolve({ flags, env, hostname, home: "/home/ada", version: "1.2.3" })

const ca = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"
const publicKey = "MCowBQYDK2VwAyEAKloYNyveWrR4PDSI1TxKsRrKtzFJcrG+Spf5CY86GMM="

const failure = (flags: NodeSettings.Flags, env: Record<string, string> = {}): string => {
  const resolved = resolve(flags, env)
  return Result.isFailure(resolved) ? resolved.failure : "accepted"
}

describe("NodeSettings", () => {
  it("needs no flags for a first node", () => {
    assert.deepStrictEqual(
      resolve(),
      Result.succeed({
        name: "box-7946",
        bind: { host: "127.0.0.1", port: 7946 },
        join: [],
        http: { host: "127.0.0.1", port: 8080 },
        rpc: { host: "127.0.0.1", port: 0 },
        data: { host: "127.0.0.1", port: 0 },
        dataDir: "/home/ada/.shoal/box-7946",
        profile: "lan" as const,
        tags: {},
        release: "1.2.3",
        label: "shoal",
        logLevel: "info" as const
      })
    )
  })

  it("reads every setting from its variable", () => {
    const env = {
      SHOAL_NAME: "a",
      SHOAL_BIND: "127.0.0.2:1",
      SHOAL_ADVERTISE: "10.0.0.1:2",
      SHOAL_JOIN: "127.0.0.1:3, seed.example:4,",
      SHOAL_HTTP: "localhost:5",
      SHOAL_PUBLIC: ":80",
      SHOAL_PUBLIC_TLS: "0.0.0.0:443",
      SHOAL_ADMIN_DOMAIN: "Admin.Example.com",
      SHOAL_ACME_EMAIL: "ops@example.com",
      SHOAL_ACME_DIRECTORY: "https://ca.test/dir",
      SHOAL_ACME_CA: ca,
      SHOAL_APP_PORTS: "firewalled",
      SHOAL_KEEP_ALIVE: "75s",
      SHOAL_FAST_HTTP: "off",
      SHOAL_REQUEST_LOG: "all",
      SHOAL_ADMIN_AUTH: "required",
      SHOAL_TRUST_PROXY: "loopback,10.0.0.0/8, 2001:db8::1",
      SHOAL_RPC: "[::1]:6",
      SHOAL_DATA: "127.0.0.1:7",
      SHOAL_DATAGRAM_SIZE: "8900",
      SHOAL_DATA_DIR: "/var/lib/shoal",
      SHOAL_PROFILE: "local",
      SHOAL_MASTER_TIMEOUT: "5s",
      SHOAL_MINORITY_TIMEOUT: "30s",
      SHOAL_TAG: "zone=a,rack=2=b",
      SHOAL_RELEASE: "9",
      SHOAL_LABEL: "test",
      SHOAL_MEMBERS_FILE: "/run/members.json",
      SHOAL_LINGER: "30s",
      SHOAL_WARM_RESTORE: "off",
      SHOAL_KV_SIZE: "2GiB",
      SHOAL_ON: "member-failed,member-leave=./alert.sh a,b\n*=cat",
      SHOAL_EVENT_HANDLER: "old.sh",
      SHOAL_HANDLER_TIMEOUT: "5s",
      SHOAL_RELEASES: "oci://registry.example:5000/tools/shoal",
      SHOAL_RELEASE_POLICY: "patch,announce",
      SHOAL_RELEASE_KEY: publicKey,
      SHOAL_RELEASE_SHARES: "5%,50%",
      SHOAL_RELEASE_HOLD: "2m",
      SHOAL_RELEASE_CALLS: "30",
      SHOAL_RELEASE_DEADLINE: "3h",
      SHOAL_INFRASTRUCTURE: "command: ./launch.sh",
      SHOAL_ISOLATION: "required",
      SHOAL_GRANT: "shop=/srv/shop:rw",
      SHOAL_CGROUP: "delegated",
      SHOAL_QUEUE: "embedded",
      SHOAL_LOG_LEVEL: "debug"
    }
    assert.deepStrictEqual(
      Object.keys(env).sort(),
      Object.values(settings).map((setting) => setting.env).sort()
    )
    assert.deepStrictEqual(
      NodeSettings.resolve({ flags: {}, env, hostname: "box", home: "/home/ada", version: "1.2.3", keyed: true }),
      Result.succeed({
        name: "a",
        bind: { host: "127.0.0.2", port: 1 },
        advertise: { host: "10.0.0.1", port: 2 },
        join: ["127.0.0.1:3", "seed.example:4"],
        http: { host: "127.0.0.1", port: 5 },
        public: { host: "", port: 80 },
        publicTls: { host: "0.0.0.0", port: 443 },
        adminDomain: "admin.example.com",
        rpc: { host: "::1", port: 6 },
        data: { host: "127.0.0.1", port: 7 },
        dataDir: "/var/lib/shoal",
        profile: "local" as const,
        tags: { zone: "a", rack: "2=b" },
        release: "9",
        label: "test",
        membersFile: "/run/members.json",
        acme: { email: "ops@example.com", directory: "https://ca.test/dir", ca },
        isolation: "required" as const,
        grants: [{ function: "shop", path: "/srv/shop", writable: true }],
        cgroup: "delegated" as const,
        isFirewalled: true,
        keepAliveMs: 75_000,
        fastHttp: false,
        logsAllRequests: true,
        trustProxy: ["loopback", "10.0.0.0/8", "2001:db8::1"],
        lingerMs: 30_000,
        warmRestore: "off",
        kvMaxBytes: 2 * 1024 ** 3,
        masterTimeoutMs: 5000,
        minorityTimeoutMs: 30_000,
        datagramBytes: 8900,
        handlers: {
          handlers: [
            { events: ["member-failed", "member-leave"], messages: [], command: "./alert.sh a,b", form: "shoal" },
            { events: Events.names, messages: [], command: "cat", form: "shoal" },
            { events: Events.names, messages: [""], queries: [""], command: "old.sh", form: "serf" }
          ],
          limitMs: 5000
        },
        releases: {
          source: "oci://registry.example:5000/tools/shoal",
          policy: { upTo: "patch", prerelease: false, announce: true },
          key: publicKey,
          plan: { shares: [500, 5000], holdMs: 120_000, calls: 30, byHand: false, deadlineMs: 10_800_000 },
          infrastructure: "command:./launch.sh"
        },
        logLevel: "debug" as const
      })
    )
  })

  it("prefers flags to environment variables, replacing lists rather than merging them", () => {
    const resolved = resolve({ name: "flag", join: ["127.0.0.1:9"] }, { SHOAL_NAME: "env", SHOAL_JOIN: "127.0.0.1:8" })
    assert.isTrue(Result.isSuccess(resolved))
    if (Result.isSuccess(resolved)) {
      assert.strictEqual(resolved.success.name, "flag")
      assert.deepStrictEqual(resolved.success.join, ["127.0.0.1:9"])
    }
  })

  it("treats an empty variable as absent", () => {
    assert.deepStrictEqual(resolve({}, { SHOAL_BIND: "", SHOAL_JOIN: "", SHOAL_DATA_DIR: "" }), resolve())
  })

  const refused: ReadonlyArray<readonly [NodeSettings.Flags, Record<string, string>, RegExp]> = [
    [{ bind: "nonsense" }, {}, /^--bind: "nonsense" is not HOST:PORT/],
    [{ bind: "" }, {}, /^--bind: /],
    [{}, { SHOAL_HTTP: "127.0.0.1" }, /^SHOAL_HTTP: "127.0.0.1" is not HOST:PORT/],
    [
      { bind: "0.0.0.0:7946" },
      {},
      /^--bind: 0.0.0.0 is reachable from other machines, so the node needs a cluster key/
    ],
    [{ http: "[::]:80" }, {}, /^--http: :: is reachable/],
    [{ rpc: "10.0.0.1:80" }, {}, /^--rpc: /],
    [{ data: "example.org:80" }, {}, /^--data: /],
    [{ join: ["127.0.0.1:0"] }, {}, /^--join: .* non-zero port/],
    [{ join: ["127.0.0.1:1", "x"] }, {}, /^--join: "x" is not HOST:PORT/],
    [{ join: Array.from({ length: 65 }, () => "127.0.0.1:1") }, {}, /^--join: 65 addresses/],
    [{ advertise: "127.0.0.1:0" }, {}, /^--advertise: .* non-zero port/],
    [{ advertise: "example.org:1" }, {}, /^--advertise: .* not a host name/],
    [{ bind: "127.0.0.1:0" }, {}, /^--name: required when the gossip port is 0/],
    [{ name: "../etc" }, {}, /^--name: "..\/etc" is not a valid node name/],
    [{ name: "" }, {}, /^--name: /],
    [{ dataDir: "" }, {}, /^--data-dir: the path must not be empty/],
    [{ profile: "fast" }, {}, /^--profile: "fast" is not one of lan, wan, local/],
    [{}, { SHOAL_LOG_LEVEL: "loud" }, /^SHOAL_LOG_LEVEL: "loud" is not one of/],
    [{ keepAlive: "75" }, {}, /^--keep-alive: "75" must be a duration/],
    [{ keepAlive: "1500m" }, {}, /^--keep-alive: "1500m" must be a duration of at most 24 hours/],
    [{ trustProxy: ["10.0.0.1", "proxy.example"] }, {}, /^--trust-proxy: "proxy.example" is not an IP address/],
    [{}, { SHOAL_TRUST_PROXY: "10.0.0.0/33" }, /^SHOAL_TRUST_PROXY: /],
    [{ datagramSize: "900" }, {}, /^--datagram-size: "900" must be between 1200 and 65507 bytes/],
    [{}, { SHOAL_JOIN: "a:1 b:2" }, /^SHOAL_JOIN: .* use a:1,b:2 in an environment variable/],
    [{ linger: "5" }, {}, /^--linger: "5" must be a duration of at most one hour/],
    [{}, { SHOAL_LINGER: "61m" }, /^SHOAL_LINGER: "61m" must be a duration of at most one hour/],
    [{ on: ["./alert.sh"] }, {}, /^--on: expected EVENT=COMMAND, such as .*, but got ".\/alert.sh"$/],
    [{ on: ["member-failed="] }, {}, /^--on: expected EVENT=COMMAND, .* "member-failed="$/],
    [{ on: ["failed=./alert.sh"] }, {}, /^--on: unknown event "failed"; use member-join, .*query\[:NAME] or \*/],
    [{}, { SHOAL_ON: "*=a\nfailed=b" }, /^SHOAL_ON: unknown event "failed"/],
    [{ on: Array.from({ length: 33 }, () => "*=a") }, {}, /^--on: at most 32 event handlers/],
    [{ eventHandler: [`query:${"x".repeat(65)}=uptime`] }, {}, /^--event-handler: the name .* exceeds 64 bytes/],
    [{ eventHandler: ["user:=a"] }, {}, /^--event-handler: unknown event "user:"/],
    [{ eventHandler: [`user:${"x".repeat(65)}=a`] }, {}, /^--event-handler: the name .* exceeds 64 bytes/],
    [{ handlerTimeout: "0s" }, {}, /^--handler-timeout: "0s" must be a duration of at most 24 hours/],
    [{ tag: ["zone"] }, {}, /^--tag: "zone" is not KEY=VALUE/],
    [{ tag: [`a=${"x".repeat(300)}`] }, {}, /^--tag: the tags exceed the limit of 256 bytes/],
    [{ label: "two words" }, {}, /^--label: /],
    [{ release: "" }, {}, /^--release: /]
  ]
  for (const [flags, env, why] of refused) {
    it(`rejects ${JSON.stringify({ ...flags, ...env }).slice(0, 60)} and names the setting`, () => {
      assert.match(failure(flags, env), why)
    })
  }

  it("derives a valid node name from any host name", () => {
    for (const [hostname, name] of [["Ada's Mac", "Ada-s-Mac-7946"], ["", "node-7946"], ["-x", "x-7946"]] as const) {
      const resolved = resolve({}, {}, hostname)
      assert.isTrue(Result.isSuccess(resolved))
      if (Result.isSuccess(resolved)) assert.strictEqual(resolved.success.name, name)
    }
  })

  it.each([
    [`{ // LAN\r\n "datagram-size": 1400, /* seeds */ "join": ["a:1",], }`, { "datagram-size": "1400", join: ["a:1"] }],
    [`{ "release": 1.10 }`, { release: "1.10" }],
    [`{ "name": "a", "name": "b" }`, { name: "b" }]
  ])("reads the configuration file %j", (text, values) => {
    assert.deepStrictEqual<unknown>(Result.getOrThrow(NodeSettings.parseFile("f", text)).values, values)
  })

  it("falls back to the configuration file", () => {
    const file = NodeSettings.parseFile(
      "shoal.json",
      "{ \"name\": \"file\", \"label\": \"file\", \"release\": \"file\", \"join\": [\"127.0.0.1:1\"], \"tag\": \"a=1\" }"
    )
    assert.isTrue(Result.isSuccess(file))
    const resolved = NodeSettings.resolve({
      flags: { name: "flag" },
      env: { SHOAL_LABEL: "env" },
      file: Result.getOrUndefined(file),
      hostname: "box",
      home: "/home/ada",
      version: "1.2.3"
    })
    assert.isTrue(Result.isSuccess(resolved))
    if (Result.isSuccess(resolved)) {
      const { join, label, name, release, tags } = resolved.success
      assert.deepStrictEqual(
        { join, label, name, release, tags },
        { join: ["127.0.0.1:1"], label: "env", name: "flag", release: "file", tags: { a: "1" } }
      )
    }
  })

  it("names the file and the setting when a value in it is wrong", () => {
    for (
      const [text, why] of [
        ["[]", /^f: expected a JSON object/],
        ["{", /^f, line 1: the closing } is missing/],
        ["{\r\n  # first\r\n}", /^f, line 2: write comments as/],
        ["{\n  \"bind\": \"127.0.0.1:1\",,\n}", /^f, line 2: unexpected comma/],
        ["{ \"bind\": null }", /^f: the value of "bind" must be a string/],
        ["{ \"bnid\": \"x\" }", /^f: unknown setting "bnid"/],
        ["{ \"bind\": [\"127.0.0.1:1\"] }", /^f: bind takes one value/],
        ["{ \"bind\": \"x\" }", /^f: bind: "x" is not HOST:PORT/]
      ] as const
    ) {
      const result = Result.flatMap(
        NodeSettings.parseFile("f", text),
        (file) => NodeSettings.resolve({ flags: {}, env: {}, file, hostname: "box", home: "/", version: "1" })
      )
      assert.isTrue(Result.isFailure(result), text)
      if (Result.isFailure(result)) assert.match(result.failure, why)
    }
  })
})

describe("with a cluster key", () => {
  it("allows non-loopback addresses", () => {
    const resolved = NodeSettings.resolve({
      flags: { bind: "0.0.0.0:7946", advertise: "10.0.0.1:7946", http: "[::]:80", rpc: "10.0.0.1:0" },
      env: {},
      hostname: "box",
      home: "/home/ada",
      version: "1.2.3",
      keyed: true
    })
    assert.isTrue(Result.isSuccess(resolved))
    if (Result.isSuccess(resolved)) assert.deepStrictEqual(resolved.success.bind, { host: "0.0.0.0", port: 7946 })
  })

  it("requires a reachable advertise address", () => {
    const refusal = (flags: NodeSettings.Flags) =>
      Result.match(NodeSettings.resolve({ flags, env: {}, hostname: "box", home: "/", version: "1", keyed: true }), {
        onSuccess: () => "",
        onFailure: (why) => why
      })
    for (const bind of ["0.0.0.0:7000", "[::]:7000"]) {
      assert.match(
        refusal({ bind }),
        /^--advertise: specify the address that other members use to reach this machine, such as eth0:7000/
      )
    }
    assert.match(
      refusal({ bind: "10.0.0.1:1", advertise: "0.0.0.0:1" }),
      /^--advertise: other members cannot reach 0.0.0.0/
    )
    assert.strictEqual(refusal({ bind: "[::]:7000", advertise: "10.0.0.1:7000" }), "")
  })

  it("binds RPC and data to the gossip host by default", () => {
    const keyed = (flags: NodeSettings.Flags) =>
      Result.getOrThrow(
        NodeSettings.resolve({ flags, env: {}, hostname: "box", home: "/home/ada", version: "1", keyed: true })
      )
    const { data, http, rpc } = keyed({ bind: "10.77.0.1:7946" })
    assert.deepStrictEqual([rpc, data], [{ host: "10.77.0.1", port: 0 }, { host: "10.77.0.1", port: 0 }])
    assert.deepStrictEqual(http, { host: "127.0.0.1", port: 8080 })
    const given = keyed({ bind: "10.77.0.1:7946", rpc: "10.78.0.1:1", data: "127.0.0.1:0" })
    assert.deepStrictEqual([given.rpc.host, given.data.host], ["10.78.0.1", "127.0.0.1"])
  })

  it("resolves an interface name or subnet to an address", () => {
    const addresses: Record<string, string> = { eth0: "10.1.2.3", "10.0.0.0/8": "10.1.2.3", "fd00::/8": "fd00::3" }
    const hosts = (flags: NodeSettings.Flags) =>
      Result.map(
        NodeSettings.resolve({
          flags,
          env: {},
          hostname: "box",
          home: "/home/ada",
          version: "1",
          keyed: true,
          addressOn: (place) => addresses[place]
        }),
        ({ advertise, bind, http }) => [bind.host, http.host, advertise?.host]
      )
    assert.deepStrictEqual(
      hosts({ bind: "eth0:7946", http: "[fd00::/8]:80", advertise: "10.0.0.0/8:7946" }),
      Result.succeed(["10.1.2.3", "fd00::3", "10.1.2.3"])
    )
    assert.deepStrictEqual(hosts({ bind: "box.example:1" }), Result.succeed(["box.example", "127.0.0.1", undefined]))
    assert.deepStrictEqual(
      hosts({ bind: "192.168.0.0/16:7946" }),
      Result.fail("--bind: no local address is in the subnet 192.168.0.0/16")
    )
  })

  it("requires --data-dir only if the user has no home directory", () => {
    const homeless = (flags: NodeSettings.Flags) =>
      NodeSettings.resolve({ flags, env: {}, hostname: "box", home: undefined, version: "1" })
    assert.match(
      Result.getOrThrow(Result.flip(homeless({}))),
      /^--data-dir: specify a data directory.*no home directory was found/
    )
    assert.strictEqual(Result.getOrThrow(homeless({ dataDir: "/data" })).dataDir, "/data")
  })
})
