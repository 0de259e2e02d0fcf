// deadline: 180 s
/** A user's own ingress controller, the real Traefik, beside the built-in one. Needs `traefik` on the PATH. */
import * as assert from 'uvu/assert'
import { Ingress, IngressClass } from '../../../crds/kubernetes/network.ts'
import { IS_DEFAULT } from '../../../lib/domain/ingress/class.ts'
import { pathTo, ruleOf, send } from '../../support/ingress/objects.ts'
import { ADDRESS, STAGE_REQUIREMENTS, startStage } from '../../support/ingress/stage.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { startProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('Traefik beside the built-in Ingress', { needs: [...STAGE_REQUIREMENTS, 'traefik'] })
const IN_DEFAULT = { namespace: 'default' }
const SLOW = { timeoutMs: 20_000 }

test('with Traefik as the default class, the built-in controller leaves its Ingress and address alone', async () => {
  await using stage = await startStage()
  const { admin } = stage
  await until(() => admin.get(IngressClass, 'flotilla'), { what: 'the built-in class' })
  const metadata = { name: 'traefik', annotations: { [IS_DEFAULT]: 'true' } }
  await admin.create(IngressClass, { metadata, spec: { controller: 'traefik.io/ingress-controller' } })
  await stage.expose('web', 9)
  const create = (name: string, more = {}) =>
    admin.create(
      Ingress,
      { metadata: { name }, spec: { rules: [ruleOf(`${name}.example`, pathTo('web'))], ...more } },
      IN_DEFAULT,
    )
  assert.is((await create('theirs')).spec?.ingressClassName, 'traefik')
  const flags = ['--global.checknewversion=false', '--entrypoints.web.address=:8000']
  await using _traefik = await startProcess(
    ['traefik', ...flags, '--providers.kubernetesingress.ingressendpoint.ip=192.0.2.7'],
    { env: { KUBECONFIG: stage.kubeconfig } },
  )
  const withAddress = (name: string, ip: string) => async () => {
    const ingress = await admin.get(Ingress, name, IN_DEFAULT)
    return ingress.status?.loadBalancer?.ingress?.[0]?.ip === ip && ingress
  }
  const written = await until(withAddress('theirs', '192.0.2.7'), { what: "Traefik's address", ...SLOW })
  assert.is(await send(ADDRESS, 'http://theirs.example/').catch(({ code }) => code), 'ECONNREFUSED')
  await create('ours', { ingressClassName: 'flotilla' })
  await until(withAddress('ours', ADDRESS), { what: "the built-in controller's address", ...SLOW })
  assert.is((await send(ADDRESS, 'http://theirs.example/')).status, 404)
  assert.equal(await admin.get(Ingress, 'theirs', IN_DEFAULT), written)
  assert.is(written.metadata.annotations, undefined)
  assert.is((await admin.get(IngressClass, 'flotilla')).metadata.annotations?.[IS_DEFAULT], undefined)
})

test.run()
