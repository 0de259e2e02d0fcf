// deadline: 600 s
/** Hosts form a fleet from a list of peers, and the secret gives no access to the CA key afterward. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { call, createIdentity } from '../../../bin/install/bootstrap/channel.ts'
import { readState, stateDirectory } from '../../../bin/install/bootstrap/state.ts'
import { parseBootstrapUrl } from '../../../lib/domain/join/bootstrap-url.ts'
import { generatePrivateKey } from '../../../lib/pki/certificates.ts'
import {
  administer,
  type BootstrapHost,
  createBootstrapHosts,
  createBootstrapUrl,
  expectOneFleet,
  hasCaKey,
  peersFlag,
} from '../../support/processes/bootstrap-hosts.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('bootstrap with --peers', { needs: ['etcd'] })
const stateOf = (host: BootstrapHost, url: string) => readState(stateDirectory(host.dataDir, parseBootstrapUrl(url)))

async function requestAdmission(url: string, key: string, { address }: BootstrapHost): Promise<string> {
  const identity = await createIdentity(key, parseBootstrapUrl(url))
  return JSON.stringify((await call(identity, address, 'admit', new AbortController().signal)).body)
}

test('simultaneous hosts form one fleet, which admits late hosts only as machines until it is revoked', async () => {
  await using hosts = createBootstrapHosts(5)
  const [peers, fourth, fifth] = [hosts.all.slice(0, 3), hosts.at(3), hosts.at(4)]
  const url = await createBootstrapUrl(...peersFlag(peers))
  await Promise.all(peers.map((host) => host.boot(url)))
  await expectOneFleet(peers, 3)

  await fourth.boot(url, 'host-1')
  await fourth.printed(/^ready: this host is machine host-1-[0-9a-f]{6}$/)
  assert.is((await fourth.exited()).code, 0)
  assert.equal(await expectOneFleet([...peers, fourth], 3), peers)

  const founder = peers.find(({ lines }) => lines.some((line) => line.includes('creates the fleet'))) as BootstrapHost
  const isClosed = async () => (await stateOf(founder, url))?.admitted.length === 2
  await until(isClosed, { what: 'the end of the admissions', timeoutMs: 30_000 })
  const { id } = parseBootstrapUrl(url).token
  const [, ...tokens] = (await administer(founder, 'token', 'list')).trim().split('\n')
  assert.match(tokens.join('\n'), new RegExp(`^${id} +2\\dh +4 +machines +bootstrap URL$`))
  for (const server of peers) {
    assert.match(await requestAdmission(url, await generatePrivateKey(), server), /not elected/)
    const { key = '' } = (await stateOf(server, url)) ?? {}
    assert.match(
      await requestAdmission(url, key, founder),
      server === founder ? /not elected/ : /already been admitted/,
    )
  }

  await administer(founder, 'token', 'delete', id)
  await founder.crash()
  await founder.boot(url)
  await expectOneFleet([...peers, fourth], 3)
  await fifth.boot(url)
  await fifth.printed(/^error: .* mistyped or revoked/)
  assert.is((await fifth.exited()).code, 1)
})

test('hosts that start at different times wait for each other, and one with a wrong secret is ignored', async () => {
  await using hosts = createBootstrapHosts(4)
  const [a, b, c, unlisted] = [hosts.at(0), hosts.at(1), hosts.at(2), hosts.at(3)]
  const url = await createBootstrapUrl(...peersFlag([a, b, c]))
  await unlisted.boot(url)
  await unlisted.printed(/^waiting for hosts: found 0 of 3/)
  await c.boot(url)
  await c.printed(/^waiting for hosts: found 1 of 3/)
  await a.boot(url)
  await b.boot(url.replace(/.{16}$/, 'x'.repeat(16)))
  await a.printed(new RegExp(`found 2 of 3; ${b.address}:6444: it has a different bootstrap URL`))
  await b.printed(new RegExp(`found 1 of 3; ${a.address}:6444: it has a different bootstrap URL`))
  assert.not(hosts.all.some(hasCaKey))
  await b.crash()
  await b.boot(url)
  assert.equal(await expectOneFleet(hosts.all, 3), [a, b, c])

  // A reinstalled peer finds the fleet instead of starting another.
  await a.reinstall()
  await a.boot(url, 'reinstalled')
  await a.printed(/^ready: this host is machine reinstalled$/)
  assert.not(hasCaKey(a))
})

test('an elected host does not get the CA key after the token is revoked', async () => {
  await using hosts = createBootstrapHosts(2)
  const url = await createBootstrapUrl('--size', '2', ...peersFlag(hosts.all))
  await Promise.all(hosts.all.map((host) => host.boot(url)))
  const late = await Promise.any(hosts.all.map((host) => host.printed(/^accepted the proposal/).then(() => host)))
  await late.printed(/^the servers are/)
  await late.crash()
  const founder = hosts.all.find((host) => host !== late) as BootstrapHost
  await founder.printed(/^ready: /)
  await administer(founder, 'token', 'delete', parseBootstrapUrl(url).token.id)
  assert.match(await requestAdmission(url, (await stateOf(late, url))?.key ?? '', founder), /token was revoked/)
  await late.boot(url)
  await late.printed(/^error: .* revoked/)
  assert.not(hasCaKey(late))
})

test('an expired discovery URL starts no fleet, and a member of another fleet is ignored', async () => {
  await using hosts = createBootstrapHosts(2)
  const [expiring, member] = [hosts.at(0), hosts.at(1)]
  await expiring.boot(await createBootstrapUrl('--size', '2', '--ttl', '3s', ...peersFlag(hosts.all)))
  await expiring.printed(/^error: the bootstrap URL expired at /)
  assert.is((await expiring.exited()).code, 1)
  writeFileSync(join(member.configDir, 'kubeconfig'), '')
  await member.boot(await createBootstrapUrl('--size', '1', ...peersFlag([member])))
  await member.printed(/^error: this host already belongs to a fleet/)
  assert.not(hosts.all.some(hasCaKey))
})

test.run()
