/** Declares a test for each row of the role table, on one control plane in the test's process. */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Test } from 'uvu'
import { type ControlPlane, startControlPlane } from '../api/control-plane.ts'
import { tempDir } from '../temp-dir.ts'
import { RoleTable, type Row } from './table.ts'

interface Options {
  /** Without machines, no controllers run either, so that a row can set any status. */
  readonly machines?: readonly string[]
  /** Added to `{source}`, a directory with a file, and `{out}`, an empty one. Called after earlier `before` hooks. */
  readonly variables?: () => Readonly<Record<string, string>>
}

export function testRows(test: Test, rows: readonly Row[], { machines = [], variables }: Options): void {
  let fleet: ControlPlane
  let table: RoleTable
  test.before(async () => {
    fleet = await startControlPlane({ controllers: machines.length > 0 })
    for (const name of machines) await fleet.startMachine(name)
    const source = tempDir()
    await writeFile(join(source, 'file'), 'data')
    table = new RoleTable({
      ...fleet,
      variables: { source, out: tempDir(), ...variables?.() },
      readAuditLog: () => readFile(join(fleet.dataDir, 'audit.log'), 'utf8'),
    })
    await table.createUsers()
  })
  test.after(() => fleet?.[Symbol.asyncDispose]())
  for (const row of rows) test(`${row.command} needs ${row.needs}`, () => table.check(row))
}
