/** What the kinds that are only stored must do like Kubernetes. It runs against Flotilla and against kube-apiserver. */
import type { Test } from 'uvu'
import * as assert from 'uvu/assert'
import { type Json, MERGE, type RawClient } from '../support/api/raw-api.ts'

export interface StoredKind {
  readonly path: string
  readonly name?: string
  readonly fields: Json
  /** The stored fields, if defaults make them differ. */
  readonly stored?: Json
  /** The cells of its table row, without the name and the age. */
  readonly row: Json
  /** Merge patches of `fields` with the field that each violates: on create, and on update. */
  readonly invalid: readonly (readonly [patch: Json, field: string])[]
  readonly immutable?: readonly (readonly [patch: Json, field: string])[]
  readonly status?: Json
  readonly hasGeneration?: true
}

const NETWORKING = '/apis/networking.k8s.io/v1'
const STORAGE = '/apis/storage.k8s.io/v1'
const RESOURCE = '/apis/resource.k8s.io/v1'

const driver = (more: object = {}) => ({ name: 'disk.example.com', nodeID: 'n1', topologyKeys: ['zone'], ...more })
const claim = (exactly: object = {}, devices: object = {}) => ({
  devices: { requests: [{ name: 'gpu', exactly: { deviceClassName: 'gpu', ...exactly } }], ...devices },
})
const DEFAULTED_CLAIM = claim({ allocationMode: 'ExactCount', count: 1 })
const DEVICE = { name: 'gpu-0', attributes: { cores: { int: 2 ** 40 } }, capacity: { memory: { value: '8Gi' } } }
const POOL = { name: 'm1', generation: 1, resourceSliceCount: 1 }
const ATTACHMENT = { attacher: 'disk.example.com', nodeName: 'm1', source: { persistentVolumeName: 'data' } }
const CONDITION = { type: 'A', status: 'True', reason: 'B', message: 'c', lastTransitionTime: '2026-01-01T00:00:00Z' }

export const STORED_KINDS: Readonly<Record<string, StoredKind>> = {
  ServiceCIDR: {
    path: `${NETWORKING}/servicecidrs`,
    fields: { spec: { cidrs: ['10.7.0.0/24', 'fd00:7::/112'] } },
    stored: { status: {} },
    row: { CIDRs: '10.7.0.0/24,fd00:7::/112' },
    invalid: [
      [{ spec: { cidrs: [] } }, 'spec.cidrs'],
      [{ spec: { cidrs: ['10.7.0.0/24', '10.8.0.0/24'] } }, 'spec.cidrs'],
      ...['10.7.0.0', '10.7.0.1/24', 'fd00::1/112', 'FD00::/112'].map(
        (range) => [{ spec: { cidrs: [range] } }, 'spec.cidrs[0]'] as const,
      ),
    ],
    immutable: [[{ spec: { cidrs: ['10.7.0.0/24'] } }, 'spec.cidrs']],
    status: { conditions: [CONDITION] },
  },
  IPAddress: {
    path: `${NETWORKING}/ipaddresses`,
    name: 'fd00:9::5',
    fields: { spec: { parentRef: { group: 'example.com', resource: 'boats', namespace: 'default', name: 'anna' } } },
    row: { ParentRef: 'boats.example.com/default/anna' },
    invalid: [
      [{ metadata: { name: 'web' } }, 'metadata.name'],
      [{ metadata: { name: 'fd00:9:0::5' } }, 'metadata.name'],
      [{ spec: { parentRef: null } }, 'spec.parentRef'],
      [{ spec: { parentRef: { name: '' } } }, 'spec.parentRef.name'],
    ],
    immutable: [[{ spec: { parentRef: { name: 'berta' } } }, 'spec.parentRef']],
  },
  CSINode: {
    path: `${STORAGE}/csinodes`,
    fields: { spec: { drivers: [driver()] } },
    row: { Drivers: 1 },
    invalid: [
      [{ spec: { drivers: [driver({ name: 'my disk' })] } }, 'spec.drivers[0].name'],
      [{ spec: { drivers: [driver({ nodeID: '' })] } }, 'spec.drivers[0].nodeID'],
      [{ spec: { drivers: [driver(), driver()] } }, 'spec.drivers[1]'],
    ],
    immutable: [[{ spec: { drivers: [driver({ nodeID: 'n2' })] } }, '']],
  },
  CSIStorageCapacity: {
    path: `${STORAGE}/namespaces/default/csistoragecapacities`,
    fields: { storageClassName: 'fast', capacity: '1024Mi', nodeTopology: { matchLabels: { zone: 'a' } } },
    stored: { capacity: '1Gi' },
    row: {},
    invalid: [
      [{ storageClassName: null }, 'storageClassName'],
      [{ capacity: '-1' }, 'capacity'],
    ],
    immutable: [[{ storageClassName: 'slow' }, 'storageClassName']],
  },
  VolumeAttachment: {
    path: `${STORAGE}/volumeattachments`,
    fields: { spec: ATTACHMENT },
    stored: { status: { attached: false } },
    row: { Attacher: 'disk.example.com', PV: 'data', Node: 'm1', Attached: false },
    invalid: [
      [{ spec: { attacher: '' } }, 'spec.attacher'],
      [{ spec: { nodeName: 'M 1' } }, 'spec.nodeName'],
      [{ spec: { source: { persistentVolumeName: null } } }, 'spec.source'],
    ],
    immutable: [[{ spec: { nodeName: 'm2' } }, 'spec']],
    status: { attached: true, attachmentMetadata: { device: '/dev/sdb' } },
  },
  VolumeAttributesClass: {
    path: `${STORAGE}/volumeattributesclasses`,
    fields: { driverName: 'disk.example.com', parameters: { iops: '500' } },
    row: { DriverName: 'disk.example.com' },
    invalid: [
      [{ driverName: '' }, 'driverName'],
      [{ parameters: null }, 'parameters'],
    ],
    immutable: [[{ parameters: { iops: '600' } }, 'parameters']],
  },
  DeviceClass: {
    path: `${RESOURCE}/deviceclasses`,
    fields: {
      spec: {
        selectors: [{ cel: { expression: 'device.driver == "gpu.example.com"' } }],
        config: [{ opaque: { driver: 'gpu.example.com', parameters: { shared: false, modes: [], name: '' } } }],
      },
    },
    row: {},
    hasGeneration: true,
    invalid: [
      [{ spec: { selectors: [{}] } }, 'spec.selectors[0].cel'],
      [{ spec: { config: [{ opaque: { driver: 'gpu.example.com' } }] } }, 'spec.config[0].opaque.parameters'],
    ],
  },
  ResourceClaim: {
    path: `${RESOURCE}/namespaces/default/resourceclaims`,
    fields: { spec: claim() },
    stored: { spec: DEFAULTED_CLAIM, status: {} },
    row: { State: 'pending' },
    invalid: [
      [{ spec: claim({ deviceClassName: '' }) }, 'spec.devices.requests[0].exactly.deviceClassName'],
      [{ spec: claim({ allocationMode: 'Some' }) }, 'spec.devices.requests[0].exactly.allocationMode'],
      [{ spec: claim({ allocationMode: 'All', count: 2 }) }, 'spec.devices.requests[0].exactly.count'],
      [{ spec: claim({ count: -1 }) }, 'spec.devices.requests[0].exactly.count'],
      [{ spec: { devices: { requests: [{ name: 'gpu' }] } } }, 'spec.devices.requests[0]'],
      [
        { spec: claim({}, { constraints: [{ requests: ['nic'], matchAttribute: 'example.com/bus' }] }) },
        'spec.devices.constraints[0].requests[0]',
      ],
    ],
    immutable: [[{ spec: claim({ count: 2 }) }, 'spec']],
    status: {
      allocation: { devices: { results: [{ request: 'gpu', driver: 'gpu.example.com', pool: 'm1', device: 'a' }] } },
      reservedFor: [{ resource: 'pods', name: 'web', uid: 'u1' }],
    },
  },
  ResourceClaimTemplate: {
    path: `${RESOURCE}/namespaces/default/resourceclaimtemplates`,
    fields: { spec: { metadata: { labels: { app: 'web' } }, spec: claim() } },
    stored: { spec: { spec: DEFAULTED_CLAIM } },
    row: {},
    invalid: [[{ spec: { spec: claim({ count: -1 }) } }, 'spec.spec.devices.requests[0].exactly.count']],
    immutable: [[{ spec: { spec: claim({ count: 2 }) } }, 'spec']],
  },
  ResourceSlice: {
    path: `${RESOURCE}/resourceslices`,
    fields: { spec: { driver: 'gpu.example.com', nodeName: 'm1', pool: POOL, devices: [DEVICE] } },
    row: { Node: 'm1', Driver: 'gpu.example.com', Pool: 'm1' },
    hasGeneration: true,
    invalid: [
      [{ spec: { nodeName: null } }, 'spec'],
      [{ spec: { allNodes: true } }, 'spec'],
      [{ spec: { pool: { resourceSliceCount: 0 } } }, 'spec.pool.resourceSliceCount'],
      [{ spec: { devices: [DEVICE, DEVICE] } }, 'spec.devices[1]'],
      [{ spec: { devices: [{ name: 'a', attributes: { cores: {} } }] } }, 'spec.devices[0].attributes'],
    ],
    immutable: [[{ spec: { driver: 'nic.example.com' } }, 'spec.driver']],
  },
}

export function sampleOf({ name = 'sample', fields }: Pick<StoredKind, 'name' | 'fields'>): Json {
  return { metadata: { name }, ...fields }
}

function merge(target: Json, patch: Json): Json {
  if (typeof patch !== 'object' || Array.isArray(patch)) return patch
  const merged = { ...target }
  for (const [field, value] of Object.entries(patch))
    if (value === null) delete merged[field]
    else merged[field] = merge(merged[field], value)
  return merged
}

/** The cause may be a part of `field`, and its wording may differ. */
function assertInvalid({ code, body, text }: Json, field: string): void {
  assert.is(code, 422, `${field}: ${text}`)
  assert.ok(
    body.details.causes.some((cause: Json) => cause.field.startsWith(field)),
    `${field}: ${text}`,
  )
}

const TABLE = { accept: 'application/json;as=Table;v=v1;g=meta.k8s.io' }

export function addStoredKindTests(test: Test, server: () => Pick<RawClient, 'request'>): void {
  for (const [kind, sample] of Object.entries(STORED_KINDS)) {
    const { path, name = 'sample', fields, stored = {}, row, invalid, immutable = [], status } = sample
    const patch = (to: string, body: Json) => server().request('PATCH', to, { body, type: MERGE })

    test(`an invalid ${kind} is rejected`, async () => {
      for (const [change, field] of invalid)
        assertInvalid(await server().request('POST', path, { body: merge(sampleOf(sample), change) }), field)
    })

    test(`a ${kind} is defaulted, printed, updated and deleted`, async () => {
      const [api, own] = [server(), `${path}/${name}`]
      const created = await api.request('POST', `${path}?fieldValidation=Strict`, { body: sampleOf(sample) })
      assert.is(created.code, 201, created.text)
      const { apiVersion: _apiVersion, kind: _kind, metadata, ...content } = created.body
      assert.equal(content, merge(fields, stored))
      assert.is(metadata.generation, sample.hasGeneration && 1)

      const { columnDefinitions, rows } = (await api.request('GET', own, { headers: TABLE })).body
      const cells = columnDefinitions.map((column: Json, at: number) => [column.name, rows[0].cells[at]])
      const { Name, Age: _age, 'Created At': _created, ...others } = Object.fromEntries(cells)
      assert.equal([Name, others], [name, row])

      assert.is((await patch(own, { metadata: { labels: { app: 'web' }, finalizers: null } })).code, 200)
      for (const [change, field] of immutable) assertInvalid(await patch(own, change), field)
      const updated = await patch(`${own}/status`, { status })
      assert.equal(updated.code === 404 ? undefined : updated.body.status, status, updated.text)
      assert.is((await api.request('DELETE', own)).code, 200)
      assert.is((await api.request('GET', own)).code, 404)
    })
  }
}
