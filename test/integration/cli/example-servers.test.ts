/** The web servers in the shipped manifests, started from their own ExecStart= on a free port. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parseAllDocuments } from 'yaml'
import { expandVariables } from '../../../node-agent/units/process/command-line.ts'
import { parseService } from '../../../node-agent/units/process/service-spec.ts'
import { freePorts } from '../../support/network/free-ports.ts'
import { startProcess } from '../../support/processes/process.ts'
import { until } from '../../support/until.ts'

const test = suite('the web servers of the examples')
const MANIFESTS = join(import.meta.dirname, '../../../manifests')
const FILES = ['examples/site.yaml', 'examples/announced.yaml', 'quickstart/web.yaml', 'tutorial/backend.yaml']

function startServer(file: string, port: number) {
  const text = readFileSync(join(MANIFESTS, file), 'utf8').replaceAll(/808\d/g, String(port))
  const [{ spec }] = parseAllDocuments(text).map((document) => document.toJS())
  const [command] = parseService(spec, (word) => word).start
  assert.ok(command)
  return startProcess([command.path, ...expandVariables(command.args, new Map())], {})
}

for (const file of FILES)
  test(`${file} answers while other clients are idle or stop in mid-request`, async () => {
    const [port = 0] = await freePorts(1)
    await using _server = await startServer(file, port)
    const fetchPage = async () => {
      const response = await fetch(`http://127.0.0.1:${port}/`, { signal: AbortSignal.timeout(30_000) })
      return response.text()
    }
    await until(fetchPage, { what: 'the server listens' })
    const idle = connect(port, '127.0.0.1').resume()
    const stalled = connect(port, '127.0.0.1').resume()
    try {
      await Promise.all([once(idle, 'connect'), once(stalled, 'connect')])
      stalled.write('GET / HT')
      assert.match(await fetchPage(), /^hello from /)
      assert.not.ok(idle.readableEnded, 'the request had to wait for the idle connection to time out')
    } finally {
      idle.destroy()
      stalled.destroy()
    }
  })

test.run()
