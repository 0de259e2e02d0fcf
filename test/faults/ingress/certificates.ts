/** Follows docs/applications/certificates.md on three machines, with Pebble as the CA. */
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from 'node:tls'
import type { Test } from 'uvu'
import * as assert from 'uvu/assert'
import { Ingress } from '../../../crds/kubernetes/network.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { CHALLENGE_PATH } from '../../../lib/domain/ingress/acme.ts'
import { type Pebble, startPebble } from '../../integration/acme/pebble.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { commandsBelow } from '../../support/clients/manual.ts'
import { pathTo, ruleOf, send } from '../../support/ingress/objects.ts'
import type { LabFleet } from '../../support/lab/lab-fleet.ts'
import { findNodeBinary } from '../../support/pods/host-mounted-pod.ts'
import { until } from '../../support/until.ts'

interface Fleet {
  readonly lab: LabFleet
  /** Of m1, m2 and m3. */
  readonly addresses: readonly string[]
}

const PAGE = join(import.meta.dirname, '../../../docs/applications/certificates.md')
const SLOW = { timeoutMs: 90_000 }
const LIFETIME_SECONDS = 45

export function certificateScenarios<T>(test: Test<T>, fleetOf: () => Fleet): void {
  test('certificates are issued and renewed through machines that do not run the backend', async () => {
    const fleet = fleetOf()
    const { lab, addresses } = fleet
    const [first = '', , third = ''] = addresses
    await using pebble = await startPebble({ httpPort: 80, lifetimeSeconds: LIFETIME_SECONDS })
    await pebble.resolve('shop.example', third)
    await pebble.resolve('blog.example', first)
    await pebble.resolve('implied.example', first)
    await startBackend(lab)
    try {
      await followManual(lab, pebble)
      // A TLS entry without hosts stands for the hosts of the rules.
      const spec = { tls: [{ secretName: 'implied-tls' }], rules: [ruleOf('implied.example', pathTo('web'))] }
      await lab.product.admin.create(Ingress, { metadata: { name: 'implied', namespace: 'default' }, spec })
      const issued = await untilServed(fleet, pebble, 'shop.example')
      await pebble.resolve('shop.example', first)
      await untilServed(fleet, pebble, 'blog.example')
      await untilServed(fleet, pebble, 'implied.example')
      await until(async () => (await send(third, 'https://shop.example/')).body === 'web', {
        what: 'the unit',
        ...SLOW,
      })
      assert.match((await send(third, 'http://shop.example/')).headers.location ?? '', 'https://shop.example/')
      assert.is((await send(third, `http://unknown.example${CHALLENGE_PATH}token`)).status, 404)
      const renewed = await untilServed(fleet, pebble, 'shop.example', issued)
      const halfLifeMs = (Date.parse(issued.validFrom) + Date.parse(issued.validTo)) / 2
      assert.ok(Date.parse(renewed.validFrom) >= halfLifeMs - 1_000, 'a short certificate is not renewed earlier')
      assert.match(await flotilla(lab, ['why', 'ingress/web']), /^ingress\/web is served\n/)
    } finally {
      console.log(await flotilla(lab, ['acme', 'status']), await flotilla(lab, ['why', 'ingress/web']))
      await flotilla(lab, ['acme', 'disable'])
    }
  })
}

async function flotilla({ product }: LabFleet, args: readonly string[], stdin = ''): Promise<string> {
  const { code, stdout, stderr } = await runCommand(args, { kubeconfig: product.kubeconfig, stdin })
  assert.is(code, 0, stderr)
  return stdout
}

/** A unit on m2 that declares neither ports nor labels. */
async function startBackend(lab: LabFleet): Promise<void> {
  const script = "require('http').createServer((_, response) => response.end('web')).listen(8080)"
  const content = `[Service]\nExecStart=${await findNodeBinary(lab)} -e "${script}"\n`
  await lab.product.admin.create(Unit, { metadata: { name: 'web.service' }, spec: { content, machineName: 'm2' } })
}

async function followManual(lab: LabFleet, pebble: Pebble): Promise<void> {
  for (const { text, shown, place } of commandsBelow('applications/certificates.md', 'Enabling')) {
    const typed = text.replace('https://ca.example/directory', `${pebble.directory} --ca-bundle ${pebble.caFile}`)
    assert.not.match(typed, 'ca.example')
    const output = await flotilla(lab, typed.split(' ').slice(1))
    if (shown.length > 0) assert.equal(output.trimEnd().split('\n'), shown, place)
  }
  const manifest = readFileSync(PAGE, 'utf8').split('```yaml\n')[1]?.split('```')[0]
  await flotilla(lab, ['apply', '-f', '-'], manifest)
}

/** Waits until every machine presents a certificate that Pebble's root verifies, other than `previous`. */
async function untilServed({ addresses }: Fleet, { root }: Pebble, host: string, previous?: X509Certificate) {
  const presented = async (address: string): Promise<X509Certificate | false> => {
    const socket = connect({ host: address, port: 443, servername: host, ca: root })
    try {
      await once(socket, 'secureConnect')
      const certificate = new X509Certificate(socket.getPeerCertificate().raw)
      return certificate.serialNumber !== previous?.serialNumber && certificate
    } finally {
      socket.destroy()
    }
  }
  const wait = (address: string) => until(() => presented(address), { what: `${host} at ${address}`, ...SLOW })
  const [certificate] = await Promise.all(addresses.map(wait))
  return certificate as X509Certificate
}
