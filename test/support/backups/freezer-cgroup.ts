/** A cgroup for the processes that a backup freezes. Requires root. */
import { randomUUID } from 'node:crypto'
import { mkdirSync, rmdirSync } from 'node:fs'
import { join } from 'node:path'
import { findHierarchies } from '../../../bin/lab/cgroups.ts'
import { until } from '../until.ts'

export interface FreezerCgroup extends AsyncDisposable {
  readonly freezerFile: string
  /** Runs the command that follows it in the cgroup. */
  readonly prefix: readonly string[]
}

export async function createFreezerCgroup(): Promise<FreezerCgroup> {
  const hierarchy = (await findHierarchies()).find(({ version, name }) => version === 2 || name === 'freezer')
  if (hierarchy === undefined) throw new Error('this host has no cgroup freezer')
  const cgroup = join(hierarchy.base, `flotilla-test-${randomUUID()}`)
  mkdirSync(cgroup)
  return {
    freezerFile: join(cgroup, hierarchy.version === 2 ? 'cgroup.freeze' : 'freezer.state'),
    prefix: ['sh', '-c', 'echo $$ >"$0/cgroup.procs" && exec "$@"', cgroup],
    async [Symbol.asyncDispose]() {
      await until(() => rmdirSync(cgroup) === undefined, { what: 'an empty cgroup' })
    },
  }
}
