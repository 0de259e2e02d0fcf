// extended, deadline: 300 s
/** The rows of the role table for `flotilla compose`, which wait for real containers. See `commands.test.ts`. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { USER_DOCKER_REQUIREMENTS, writeProject } from '../../support/compose/compose.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { startPodFleet } from '../../support/pods/pod-fleet.ts'
import type { PodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { CONTAINER_ROWS } from '../../support/roles/rows.ts'
import { RoleTable } from '../../support/roles/table.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('roles and "flotilla compose"', { needs: USER_DOCKER_REQUIREMENTS })
// An apply must not look for images in the host's own Docker.
process.env.DOCKER_HOST = `unix://${join(tempDir(), 'no-docker.sock')}`
let fleet: PodMachine
let table: RoleTable

test.before(async () => {
  fleet = await startPodFleet()
  const web = { image: BUSYBOX, pull_policy: 'never', command: 'sleep 9999', stop_signal: 'KILL' }
  const directory = writeProject('shop', {
    'compose.yaml': JSON.stringify({ services: { web } }),
    'change.yaml': JSON.stringify({ services: { web: { command: 'sleep 8888' } } }),
  })
  table = new RoleTable({
    ...fleet.server,
    variables: { project: join(directory, 'compose.yaml'), change: join(directory, 'change.yaml') },
    readAuditLog: () => readFile(join(fleet.server.dataDir, 'audit.log'), 'utf8'),
  })
  await table.createUsers()
})
test.after(async () => fleet?.[Symbol.asyncDispose]())

for (const row of CONTAINER_ROWS) test(`${row.command} needs ${row.needs}`, () => table.check(row))
test.run()
