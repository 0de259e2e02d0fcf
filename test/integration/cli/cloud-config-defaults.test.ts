/** The fleet-wide objects that the cloud-configs of several servers create. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openApi } from '../../../bin/cli/client/api.ts'
import { createFleetDefaults } from '../../../bin/install/cloud-config-defaults.ts'
import { Subnet } from '../../../crds/subnet/subnet.ts'
import { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import type { DaemonSettings } from '../../../node-agent/cloud-config/daemon-settings.ts'
import { startProduct } from '../../support/processes/product.ts'

const test = suite('fleet defaults from a cloud-config')

test('servers with the same file create each object once, and a different file only warns', async () => {
  await using product = await startProduct(['server'])
  const api = openApi({ kubeconfig: product.kubeconfig }, {})
  const lines: string[] = []
  const note = (line: string) => void lines.push(line)
  const session = { env: {}, signal: new AbortController().signal, note, print: async (line: string) => note(line) }
  const create = (settings: Partial<DaemonSettings>) =>
    createFleetDefaults(api, { labels: {}, agent: {}, ...settings }, session)
  try {
    const channel = { url: 'http://127.0.0.1:1/os', name: 'beta' }
    await Promise.all([1, 2, 3].map(() => create({ channel, needsNetwork: true })))
    assert.equal(lines.splice(0).toSorted(), [
      'fleet network: created',
      'updatepolicy/default: created for all machines',
    ])
    await create({ channel, network: '{"Network": "10.244.0.0/16"}' })
    assert.equal(lines, [])
    await create({ reboots: { strategy: 'off' }, network: '{"Network": "10.1.0.0/16"}' })
    assert.match(lines.join('\n'), /^warning: .* different UpdatePolicy.*\nwarning: .* network 10\.244\.0\.0\/16/)
    assert.is((await product.admin.get(UpdatePolicy, 'default')).spec.channel?.name, 'beta')
    assert.equal(
      (await product.admin.list(Subnet)).items.map(({ spec }) => spec.cidr),
      ['10.244.0.0/16'],
    )
  } finally {
    await api.close()
  }
})

test.run()
