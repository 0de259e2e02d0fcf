import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { portClaimRecords } from '../../../../api-server/admission/ports/claims.ts'
import { unitPortWarnings } from '../../../../api-server/admission/unit-ports.ts'
import { objectOf } from '../../../../api-server/registry/entry.ts'
import type { Registry } from '../../../../api-server/registry/registry.ts'
import { Service, Unit } from '../../../../crds/index.ts'
import { PORT_CLAIMS } from '../../../../crds/keys/network.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import { withRegistry } from '../registry/with-registry.ts'

const test = suite('admission of changes to ports')
const WEB = { kind: Service as Kind, namespace: 'default', name: 'web' }

function buildService(name: string, spec: object, annotations?: Record<string, string>): ApiObject {
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name, namespace: 'default', ...(annotations && { annotations }) },
    spec,
  }
}

function buildLoadBalancer(numbers: readonly number[], annotations?: Record<string, string>): ApiObject {
  const ports = numbers.map((port) => ({ name: `p${port}`, port }))
  return buildService('web', { type: 'LoadBalancer', ports }, annotations)
}

function readClaims(registry: Registry): Record<string, string> {
  return JSON.parse(objectOf(registry.get(WEB)).metadata.annotations?.[PORT_CLAIMS] ?? '{}')
}

test('only a new port gets a new claim, and clients cannot change its time', () =>
  withRegistry(async ({ registry }) => {
    await registry.create(WEB.kind, 'default', buildLoadBalancer([80]))
    registry.plugins = [portClaimRecords({ decide: () => ({ allowed: false, reason: '' }) })]
    await registry.update(WEB, () => buildLoadBalancer([80, 81]), undefined)
    const claims = readClaims(registry)
    assert.equal(Object.keys(claims), ['81/TCP'])

    const { version } = registry.get(WEB)
    const backdated = { [PORT_CLAIMS]: '{"81/TCP":"2000-01-01T00:00:00.000Z"}' }
    for (const annotations of [{}, backdated]) {
      const annotate = (service: ApiObject): ApiObject => ({
        ...service,
        metadata: { ...service.metadata, annotations },
      })
      await registry.update(WEB, annotate, undefined)
      await registry.update(WEB, annotate, 'status')
    }
    assert.is(registry.get(WEB).version, version)

    await registry.update(WEB, () => buildLoadBalancer([80], backdated), undefined)
    assert.equal(readClaims(registry), {})
  }))

test("changing a Unit's port warns about the Services that lose it", () =>
  withRegistry(async ({ registry }) => {
    registry.plugins = [unitPortWarnings(registry)]
    const services = [
      ['by-number', 'py', 8000],
      ['by-name', 'py', 'http'],
      ['unrelated', 'db', 8000],
    ] as const
    for (const [name, app, targetPort] of services)
      await registry.create(
        WEB.kind,
        'default',
        buildService(name, { selector: { app }, ports: [{ port: 80, targetPort }] }),
      )
    const place = { kind: Unit as Kind, namespace: undefined, name: 'py@.service' }
    const buildSpec = (port: number) => ({
      content: '[Service]\nExecStart=/bin/true\n',
      replicas: 2,
      template: { labels: { app: 'py' } },
      ports: [{ name: 'http', port }],
    })
    await registry.create(place.kind, undefined, {
      apiVersion: Unit.apiVersion,
      kind: 'Unit',
      metadata: { name: place.name },
      spec: buildSpec(8000),
    })
    const changePort = async (port: number) =>
      (await registry.update(place, (unit) => ({ ...unit, spec: buildSpec(port) }), undefined)).warnings
    const warnings = await changePort(8001)
    assert.is(warnings.length, 1)
    assert.match(String(warnings), /the rollout will wait.* 8000\/TCP of service\/by-number/)
    assert.equal(await changePort(8000), [])
  }))

test.run()
