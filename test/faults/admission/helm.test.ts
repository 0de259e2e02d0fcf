// deadline: 180 s
/** Helm manages a chart whose webhook the API server reaches through an agent. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { ConfigMap } from '../../../crds/index.ts'
import { patched, startWebhookServer } from '../../integration/admission/webhook-server.ts'
import { exposeUnit, IN_DEFAULT } from '../../integration/proxy/support.ts'
import { startControlPlane } from '../../support/api/control-plane.ts'
import { runProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('Helm and a chart with a webhook', { needs: ['helm'] })

const WEBHOOK = `apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: { name: stamp }
webhooks:
- name: stamp.example.com
  admissionReviewVersions: [v1]
  sideEffects: None
  objectSelector: { matchLabels: { stamp: "yes" } }
  rules: [{ apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps] }]
  clientConfig:
    caBundle: {{ .Values.ca }}
    service: { namespace: default, name: stamp, path: /{{ .Values.path }} }
`

test('install, upgrade and rollback switch the webhook, and a broken release can be rolled back', async () => {
  const chart = tempDir()
  mkdirSync(join(chart, 'templates'))
  writeFileSync(join(chart, 'Chart.yaml'), 'apiVersion: v2\nname: stamp\nversion: 1.0.0\n')
  writeFileSync(join(chart, 'templates/webhook.yaml'), WEBHOOK)
  const fleet = await startControlPlane({ controllers: false })
  const server = await startWebhookServer(fleet.pki, ['stamp.default.svc'])
  const helm = async (...args: string[]) => {
    const argv = ['helm', '--kubeconfig', fleet.kubeconfig, ...args]
    const { code, stderr } = await runProcess(argv, { timeoutMs: 60_000 })
    assert.is(code, 0, stderr)
  }
  const stamp = () =>
    fleet.admin
      .create(ConfigMap, { metadata: { name: '', generateName: 'map-', labels: { stamp: 'yes' } } }, IN_DEFAULT)
      .then(
        ({ data }) => data?.stamp,
        (error: Error) => error.message,
      )
  try {
    for (const path of ['one', 'two'])
      server.serve(path, () => patched({ op: 'add', path: '/data', value: { stamp: path } }))
    server.serve('broken', () => ({ allowed: 'perhaps' }))
    await fleet.startMachine('m1')
    await exposeUnit(fleet.admin, 'stamp', server.port)
    const release = (verb: string, path: string) =>
      helm(verb, 'stamp', chart, `--set-string=ca=${server.caBundle},path=${path}`)
    await release('install', 'one')
    assert.is(await stamp(), 'one')
    await release('upgrade', 'two')
    assert.is(await stamp(), 'two')
    await release('upgrade', 'broken')
    assert.match((await stamp()) ?? '', 'failed calling webhook')
    await helm('rollback', 'stamp', '1')
    assert.is(await stamp(), 'one')
    await helm('uninstall', 'stamp')
    assert.is(await stamp(), undefined)
  } finally {
    server.close()
    await fleet[Symbol.asyncDispose]()
  }
})

test.run()
