// deadline: 600 s
/** Every host loses power once at each step of its bootstrap. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import {
  type BootstrapHost,
  createBootstrapHosts,
  createBootstrapUrl,
  expectOneFleet,
  hasCaKey,
  peersFlag,
} from '../../support/processes/bootstrap-hosts.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('bootstrap with power cuts', { needs: ['etcd'] })

const LINES = [
  'proposed a fleet',
  'accepted the proposal',
  'this host creates the fleet',
  'the servers are',
  'admitted as a server',
  'next: flotilla server',
  'this host is a server',
  'created the machine token',
  'joined as machine',
  'next: flotilla agent',
  'ready: ',
]
/** These appear in the middle of a step. */
const FILES = ['pki/machine.key', 'pki/server.key', 'pki/ca.key', 'etcd-member.json', 'etcd/member/wal']

function stepsReached({ lines, dataDir, configDir }: BootstrapHost): string[] {
  return [
    ...LINES.filter((start) => lines.some((line) => line.startsWith(start))),
    ...FILES.filter((file) => [dataDir, configDir].some((directory) => existsSync(join(directory, file)))),
  ]
}

test('killing the bootstrap at each step still results in one CA and three servers', async () => {
  await using hosts = createBootstrapHosts(4)
  const peers = hosts.all.slice(0, 3)
  const url = await createBootstrapUrl(...peersFlag(peers))
  const caKeys = new Set<string>()
  const killedAt = await Promise.all(
    hosts.all.map(async (host) => {
      const done = new Set<string>()
      while (!done.has('ready: ')) {
        await host.boot(url)
        const isAtNewStep = () => stepsReached(host).some((step) => !done.has(step))
        await until(isAtNewStep, { what: `the next step of ${host.address}`, timeoutMs: 400_000 })
        await host.crash()
        for (const step of stepsReached(host)) done.add(step)
        if (hasCaKey(host)) caKeys.add(readFileSync(join(host.dataDir, 'pki/ca.key'), 'utf8'))
      }
      await host.boot(url)
      return [...done]
    }),
  )
  assert.equal(await expectOneFleet(hosts.all, 3), peers)
  assert.is(caKeys.size, 1, 'CA keys that ever existed')
  // A kill between storing a step and printing it hides that line.
  assert.ok(new Set(killedAt.flat()).size >= LINES.length + FILES.length - 3, JSON.stringify(killedAt))
})

test.run()
