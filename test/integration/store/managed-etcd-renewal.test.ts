// extended
/** Renewal of short-lived etcd certificates while the member is in use. */
import pino from 'pino'
import * as assert from 'uvu/assert'
import { startApiServer } from '../../../api-server/main.ts'
import { startManagedEtcd } from '../../../api-server/managed-etcd/index.ts'
import { ConfigMap } from '../../../crds/index.ts'
import { fetchServedCertificate } from '../../support/auth/served-certificate.ts'
import { memberNotes } from '../../support/etcd/managed-etcd.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf("renewal of an etcd member's certificates", { needs: ['etcd'] })
const LIFE_SECONDS = 12
const log = pino({ level: 'silent' })

test('an etcd member renews its initial certificates without a failed call', async () => {
  const dataDir = tempDir()
  const certificateDays = LIFE_SECONDS / 86_400
  const listen = { client: '127.0.0.1:0', peer: '127.0.0.1:0', advertise: '127.0.0.1' }
  const own = await startManagedEtcd(
    { dataDir, bootstrapMode: { do: 'init' }, listen, certificateDays, log },
    new AbortController().signal,
  )
  const { etcd, controlPlane, pki } = own
  const server = await startApiServer({ dataDir, listen: '127.0.0.1:0', store: 'etcd', etcd, controlPlane, pki, log })
  const ports = [memberNotes(dataDir).clientUrl, memberNotes(dataDir).peerUrl].map((url) => Number(new URL(url).port))
  const shown = () => Promise.all(ports.map(fetchServedCertificate))
  const first = await shown()
  const endMs = Math.max(...first.map(({ validTo }) => Date.parse(validTo)))
  const stop = new AbortController()
  let written = 0
  const writer = async () => {
    for (; !stop.signal.aborted; written++) {
      const metadata = { name: `c-${written}`, namespace: 'default' }
      await server.registry.create(ConfigMap, 'default', { apiVersion: 'v1', kind: 'ConfigMap', metadata })
    }
  }
  const writing = writer()
  const problems: unknown[] = []
  // Each request uses a new connection.
  const isPast = async () => {
    const { members } = (await controlPlane.members()) as { members: { problem?: string }[] }
    problems.push(...members.flatMap(({ problem }) => problem ?? []))
    return Date.now() > endMs
  }
  try {
    await Promise.race([
      writing,
      until(() => isPast().catch((error) => void problems.push(error)), {
        what: 'the end of the first certificates',
        timeoutMs: 30_000,
      }),
    ])
    for (const [at, { serialNumber, validTo }] of (await shown()).entries()) {
      assert.is.not(serialNumber, first[at]?.serialNumber)
      assert.ok(Date.parse(validTo) > Date.now())
    }
    assert.equal(problems, [])
    assert.ok(written > 0)
  } finally {
    stop.abort()
    await writing.catch(() => undefined)
    await server.close()
    await own.stop()
  }
})

test.run()
