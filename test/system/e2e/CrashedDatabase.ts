/** Writes a SQLite database with a write-ahead log, as a crash leaves it, and optionally damages it. */
import * as Fs from "node:fs"
import { DatabaseSync } from "node:sqlite"

export const write = (file: string, damage?: "header" | "truncated"): void => {
  const source = `${file}.source`
  const database = new DatabaseSync(source)
  database.exec(`create table small (v); create table large as select randomblob(500000);
    pragma journal_mode = wal; insert into small values (1)`)
  const bytes = Fs.readFileSync(source)
  Fs.writeFileSync(
    file,
    damage === "header" ? bytes.fill(0xff, 16, 100) : damage === "truncated" ? bytes.subarray(0, 8192) : bytes
  )
  Fs.copyFileSync(`${source}-wal`, `${file}-wal`)
  database.close()
  Fs.rmSync(source)
}
