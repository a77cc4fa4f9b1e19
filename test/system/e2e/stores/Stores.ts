/** Embedded stores under a steady stream of writes, and their own programs for opening a copy.
 *
 * Each store is the body of a function that returns `put(from, to)`, which adds rows, and `ids()`, which checks the store and lists its rows. */

export const packages = ["classic-level@3", "libsql@0.5", "@electric-sql/pglite@0.3"]

const sqlite = (open: string, tables: ReadonlyArray<string>) => `${open}
  const tables = ${JSON.stringify(tables)}
  for (const table of tables) db.exec("create table if not exists " + table + " (id integer primary key, padding)")
  return {
    put: (from, to) => db.exec("begin;" + tables.map((table) => "with recursive n(i) as (select " + from +
      " union all select i + 1 from n where i + 1 < " + to + ") insert into " + table + " select i, randomblob(1000) from n;" +
      "update " + table + " set padding = randomblob(1000) where id = " + (from * 7919 % to) + ";").join("") + "commit"),
    ids: () => {
      assert.equal(db.prepare("pragma integrity_check").get().integrity_check, "ok")
      const [first, ...rest] = tables.map((table) => db.prepare("select id from " + table).all().map(({ id }) => id))
      for (const other of rest) assert.deepEqual(other, first)
      return first
    }
  }`

/** Talks to a child process, which answers each line with one line. */
const lines = `const ask = (child) => {
    const answers = require("node:readline").createInterface({ input: child.stdout })[Symbol.asyncIterator]()
    return async (line) => (child.stdin.write(line + "\\n"), (await answers.next()).value ?? assert.fail("it has exited"))
  }
  const { spawn } = require("node:child_process")`

export const bolt = `package main

import ("bufio"; "crypto/rand"; "fmt"; "os"; bolt "go.etcd.io/bbolt")

func must(err error) { if err != nil { panic(err) } }

func main() {
  db, err := bolt.Open("data/bolt", 0600, nil)
  must(err)
  for input := bufio.NewScanner(os.Stdin); input.Scan(); fmt.Println() {
    var from, to int
    fmt.Sscan(input.Text(), &from, &to)
    must(db.Update(func(tx *bolt.Tx) error {
      if to == 0 { for err := range tx.Check() { must(err) } }
      rows, _ := tx.CreateBucketIfNotExists([]byte("rows"))
      for id := from; id < to; id++ { value := make([]byte, 1000); rand.Read(value); must(rows.Put([]byte(fmt.Sprint(id)), value)) }
      if to == 0 { rows.ForEach(func(key, _ []byte) error { fmt.Print(string(key), " "); return nil }) }
      return nil
    }))
  }
}`

const stores = {
  bbolt: `${lines}
  const send = ask(spawn(__dirname + "/bolt", { stdio: ["pipe", "pipe", 2] }))
  return { put: (from, to) => send(from + " " + to), ids: async () => (await send("0 0")).trim().split(" ") }`,

  leveldb: `const db = new (require("classic-level").ClassicLevel)("data/level", { writeBufferSize: 65536 })
  return {
    put: (from, to) => db.batch(range(from, to).map((id) => ({ type: "put", key: String(id), value: padding() }))),
    ids: async () => (await db.iterator().all()).map(([key]) => key)
  }`,

  libsql: sqlite(`const db = new (require("libsql"))("data/app.db", { encryptionKey: "a secret key" })`, ["t"]),

  redis: `${lines}
  const socket = require("node:os").tmpdir() + "/redis-" + process.pid
  const server = spawn("redis-server", ["--port", "0", "--unixsocket", socket, "--dir", "data", "--appendonly", "yes",
    "--appendfsync", "always", "--save", ""], { stdio: "ignore" }).on("exit", () => process.exit(1))
  process.on("exit", () => server.kill("SIGKILL"))
  const cli = (...args) => require("node:child_process").spawnSync("redis-cli", ["-s", socket, ...args]).stdout.toString()
  while (!cli("ping").includes("PONG")) await sleep(50)
  const send = ask(spawn("redis-cli", ["-s", socket]))
  return {
    put: async (from, to) => {
      for (const id of range(from, to)) assert.equal(await send("set " + id + " " + padding()), "OK")
      if (from % 50 === 0) cli("bgrewriteaof")
    },
    ids: () => cli("keys", "*").trim().split("\\n")
  }`,

  pglite: `const db = new (require("@electric-sql/pglite").PGlite)("data/pg")
  await db.exec("create table if not exists t (id int primary key, padding text)")
  return {
    put: async (from, to) => {
      await db.query("insert into t select generate_series($1::int, $2::int), $3", [from, to - 1, padding()])
      if (from % 50 === 0) await db.exec("checkpoint")
    },
    ids: async () => (await db.query("select id from t where length(padding) = 1000")).rows.map(({ id }) => id)
  }`,

  attached: sqlite(
    `const db = new (require("node:sqlite").DatabaseSync)("data/a.db"); db.exec("attach 'data/b.db' as b")`,
    ["main.t", "b.t"]
  )
}

export type Name = keyof typeof stores
export const names = Object.keys(stores) as ReadonlyArray<Name>

/** `node app.js check` prints the number of rows, and fails if one is missing. The server answers with that number. */
export const appOf = (
  name: Name
): string => `const assert = require("node:assert"), sleep = require("node:timers/promises").setTimeout
  const range = (from, to) => Array.from({ length: to - from }, (_, at) => from + at)
  const padding = () => require("node:crypto").randomBytes(500).toString("hex")
  const open = async () => { ${stores[name]} }
  open().then(async ({ ids, put }) => {
    const found = (await ids()).filter((id) => id !== "").map(Number).sort((a, b) => a - b)
    assert.deepEqual(found, range(0, found.length))
    let count = found.length
    if (process.argv[2] === "check") return process.stdout.write(String(count), () => process.exit(0))
    for (; count < 20000; count += 1000) await put(count, count + 1000)
    require("node:http").createServer((_, response) => response.end(String(count))).listen(process.env.PORT)
    for (;; await sleep(10)) await put(count, count + 1), count++
  })`
