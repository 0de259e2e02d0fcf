// extended, deadline: 180 s
/** The rows of the role table for a Compose project. No pod runs. See `commands.test.ts`. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suiteOf } from '../../support/requirements.ts'
import { testRows } from '../../support/roles/control-plane.ts'
import { COMPOSE_ROWS } from '../../support/roles/rows.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('roles and the commands for Compose', { needs: ['compose'] })
// An apply must not look for images in the host's own Docker.
process.env.DOCKER_HOST = `unix://${join(tempDir(), 'no-docker.sock')}`

function writeProject(): string {
  const path = join(tempDir(), 'compose.yaml')
  const web = { image: 'registry.invalid/web:1', environment: { MODE: 'test' }, volumes: ['data:/data'] }
  writeFileSync(path, JSON.stringify({ services: { web }, volumes: { data: {} } }))
  return path
}

testRows(test, COMPOSE_ROWS, { machines: ['m1'], variables: () => ({ project: writeProject() }) })
test.run()
