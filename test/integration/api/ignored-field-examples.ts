/** Manifests for the ignored fields, by the section and path under which the manual lists them. */

import { DIRECTORY_PROVISIONER } from '../../../crds/keys/volumes.ts'
import { STORAGE_DRIVERS } from '../../../crds/kubernetes/pod/unsupported.ts'
import type { Json } from '../../support/api/raw-api.ts'

/** For each field, one example per limitation, in the table's order. */
type Examples = Readonly<Record<string, readonly Json[]>>

export const container = (fields: Json = {}): Json => ({ name: 'c', image: 'app:1', ...fields })
export const podSpec = (fields: Json = {}): Json => ({ containers: [container()], ...fields })
export const claimSpec = (fields: Json = {}): Json => ({
  accessModes: ['ReadWriteOnce'],
  resources: { requests: { storage: '1Gi' } },
  ...fields,
})

const inContainer = (fields: Json, spec: Json = {}) => podSpec({ containers: [container(fields)], ...spec })
const inInitContainer = (fields: Json) => podSpec({ initContainers: [container({ name: 'init', ...fields })] })
export const inVolume = (source: Json) =>
  inContainer({ volumeMounts: [{ name: 'v', mountPath: '/v' }] }, { volumes: [{ name: 'v', ...source }] })

const PROBE = { tcpSocket: { port: 80 } }
const HUGE_PAGES = { resourceFieldRef: { containerName: 'c', resource: 'limits.hugepages-2Mi' } }
const CERTIFICATE = { signerName: 'example.com/pods', keyType: 'ED25519', credentialBundlePath: 'pod.pem' }
const SOURCE = { kind: 'PersistentVolumeClaim', name: 'original' }
const SPREAD = { maxSkew: 1, topologyKey: 'zone', whenUnsatisfiable: 'DoNotSchedule' }
const TERM = { topologyKey: 'zone', labelSelector: {}, namespaceSelector: { matchLabels: { team: 'a' } } }

function securityExamples(place: (securityContext: Json) => Json): Examples {
  const windows = (windowsOptions: Json) => [place({ windowsOptions })]
  return {
    'securityContext.seccompProfile.type': [place({ seccompProfile: { type: 'Localhost', localhostProfile: 'a' } })],
    'securityContext.windowsOptions.gmsaCredentialSpec': windows({ gmsaCredentialSpec: 'a' }),
    'securityContext.windowsOptions.gmsaCredentialSpecName': windows({ gmsaCredentialSpecName: 'a' }),
    'securityContext.windowsOptions.runAsUserName': windows({ runAsUserName: 'a' }),
    'securityContext.windowsOptions.hostProcess': windows({ hostProcess: true }),
  }
}

const inPodContext = (securityContext: Json) => podSpec({ securityContext })
const amounts = (list: string) =>
  [{ 'hugepages-2Mi': '4Mi' }, { memroy: '1Gi' }].map((each) => inContainer({ resources: { [list]: each } }))

/** Pod specs. */
export const POD_EXAMPLES: Readonly<Record<string, Examples>> = {
  'Pod spec': {
    ...securityExamples(inPodContext),
    resourceClaims: [podSpec({ resourceClaims: [{ name: 'gpu', resourceClaimName: 'gpu' }] })],
    resources: [podSpec({ resources: { limits: { 'hugepages-2Mi': '4Mi' } } })],
    'topologySpreadConstraints.nodeAffinityPolicy': [
      podSpec({ topologySpreadConstraints: [{ ...SPREAD, nodeAffinityPolicy: 'Ignore' }] }),
    ],
    'topologySpreadConstraints.nodeTaintsPolicy': [
      podSpec({ topologySpreadConstraints: [{ ...SPREAD, nodeTaintsPolicy: 'Ignore' }] }),
    ],
    'securityContext.supplementalGroupsPolicy': [inPodContext({ supplementalGroupsPolicy: 'Strict' })],
    'securityContext.seLinuxChangePolicy': [inPodContext({ seLinuxChangePolicy: 'Recursive' })],
    'securityContext.sysctls.name': [inPodContext({ sysctls: [{ name: 'vm.max_map_count', value: '262144' }] })],
    'os.name': [podSpec({ os: { name: 'windows' } })],
    hostUsers: [podSpec({ hostUsers: false })],
  },
  Container: {
    ...securityExamples((securityContext) => inContainer({ securityContext })),
    'securityContext.procMount': [inContainer({ securityContext: { procMount: 'Unmasked' } }, { hostUsers: false })],
    'env.valueFrom.resourceFieldRef.resource': [inContainer({ env: [{ name: 'A', valueFrom: HUGE_PAGES }] })],
    'ports.hostPort': [inInitContainer({ restartPolicy: 'Always', ports: [{ containerPort: 80, hostPort: 8080 }] })],
    'resources.limits': amounts('limits'),
    'resources.requests': amounts('requests'),
    'resources.claims': [inContainer({ resources: { claims: [{ name: 'gpu' }] } })],
    'env.valueFrom.fileKeyRef': [
      inContainer(
        { env: [{ name: 'A', valueFrom: { fileKeyRef: { volumeName: 'v', path: 'a.env', key: 'A' } } }] },
        { volumes: [{ name: 'v', emptyDir: {} }] },
      ),
    ],
    restartPolicyRules: [
      inContainer({
        restartPolicy: 'Never',
        restartPolicyRules: [{ action: 'Restart', exitCodes: { operator: 'In', values: [42] } }],
      }),
    ],
    restartPolicy: [inContainer({ restartPolicy: 'Never' })],
    'volumeMounts.mountPropagation': [
      inContainer(
        { volumeMounts: [{ name: 'v', mountPath: '/v', mountPropagation: 'HostToContainer' }] },
        { volumes: [{ name: 'v', emptyDir: { medium: 'Memory' } }] },
      ),
    ],
    volumeDevices: [inContainer({ volumeDevices: [{ name: 'v', devicePath: '/dev/v' }] })],
    readinessProbe: [inInitContainer({ readinessProbe: PROBE })],
    'readinessProbe.terminationGracePeriodSeconds': [
      inContainer({ readinessProbe: { ...PROBE, terminationGracePeriodSeconds: 5 } }),
    ],
  },
  Volume: {
    ...Object.fromEntries(STORAGE_DRIVERS.map((type) => [type, [inVolume({ [type]: { readOnly: true } })]])),
    csi: [inVolume({ csi: { driver: 'secrets.example.com' } })],
    image: [inVolume({ image: { reference: 'model:1' } })],
    'emptyDir.medium': [inVolume({ emptyDir: { medium: 'HugePages' } })],
    'downwardAPI.items.resourceFieldRef.resource': [
      inVolume({ downwardAPI: { items: [{ path: 'a', ...HUGE_PAGES }] } }),
    ],
    'projected.sources.downwardAPI.items.resourceFieldRef.resource': [
      inVolume({ projected: { sources: [{ downwardAPI: { items: [{ path: 'a', ...HUGE_PAGES }] } }] } }),
    ],
    'projected.sources.podCertificate': [inVolume({ projected: { sources: [{ podCertificate: CERTIFICATE }] } })],
    'projected.sources.clusterTrustBundle': [
      inVolume({ projected: { sources: [{ clusterTrustBundle: { name: 'ca', path: 'ca.pem' } }] } }),
    ],
  },
  'Pod affinity term': {
    namespaceSelector: [
      podSpec({ affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [TERM] } } }),
    ],
  },
}

const claim = (fields: Json) => ({ spec: claimSpec(fields) })

/** Claims and their templates, without a name. */
export const CLAIM_EXAMPLES: Readonly<Record<string, Examples>> = {
  'Claim spec': {
    accessModes: [claim({ accessModes: ['ReadWriteMany'] })],
    'resources.limits': [claim({ resources: { requests: { storage: '1Gi' }, limits: { storage: '2Gi' } } })],
    volumeMode: [claim({ volumeMode: 'Block' })],
    dataSource: [claim({ dataSource: SOURCE }), claim({ dataSource: SOURCE, volumeName: 'disk' })],
    dataSourceRef: [claim({ dataSourceRef: SOURCE }), claim({ dataSourceRef: SOURCE, volumeName: 'disk' })],
    volumeAttributesClassName: [claim({ volumeAttributesClassName: 'fast' })],
  },
  'Claim template': { 'metadata.finalizers': [{ ...claim({}), metadata: { finalizers: ['example.com/keep'] } }] },
}

const service = (fields: Json) => [{ spec: { type: 'LoadBalancer', ports: [{ port: 8082 }], ...fields } }]
const volume = (fields: Json) => ({ spec: { capacity: { storage: '1Gi' }, accessModes: ['ReadWriteOnce'], ...fields } })
const directory = (fields: Json) => volume({ hostPath: { path: '/data' }, ...fields })
const csi = (fields: Json) => [volume({ csi: { driver: 'disks.example.com', volumeHandle: 'a', ...fields } })]
const storageClass = (fields: Json) => [{ provisioner: DIRECTORY_PROVISIONER, ...fields }]
const SECRET_REFS = ['controllerPublish', 'controllerExpand', 'nodeStage', 'nodePublish', 'nodeExpand']
const ON_M1 = { nodeSelectorTerms: [{ matchFields: [{ key: 'metadata.name', operator: 'In', values: ['m1'] }] }] }

/** Whole objects of the kind that names the section. */
export const OBJECT_EXAMPLES: Readonly<Record<string, Examples>> = {
  Service: {
    'spec.ports.protocol': service({ ports: [{ port: 80, protocol: 'SCTP' }] }),
    'spec.externalIPs': service({ externalIPs: ['192.0.2.1', '2001:db8::1'] }),
    'spec.loadBalancerIP': service({ loadBalancerIP: '192.0.2.1' }),
    'spec.loadBalancerSourceRanges': service({ loadBalancerSourceRanges: ['192.0.2.0/24'] }),
    'spec.healthCheckNodePort': service({ externalTrafficPolicy: 'Local', healthCheckNodePort: 31_000 }),
  },
  PersistentVolume: {
    ...Object.fromEntries(STORAGE_DRIVERS.map((type) => [`spec.${type}`, [volume({ [type]: { readOnly: true } })]])),
    ...Object.fromEntries(
      SECRET_REFS.map((use) => [`spec.csi.${use}SecretRef`, csi({ [`${use}SecretRef`]: { name: 'a' } })]),
    ),
    'spec.local.fsType': [volume({ local: { path: '/dev/sdb', fsType: 'xfs' }, nodeAffinity: { required: ON_M1 } })],
    'spec.csi.driver': csi({}),
    'spec.csi.readOnly': csi({ readOnly: true }),
    'spec.csi.fsType': csi({ fsType: 'xfs' }),
    'spec.csi.volumeAttributes': csi({ volumeAttributes: { a: 'b' } }),
    'spec.persistentVolumeReclaimPolicy': ['Delete', 'Recycle'].map((policy) =>
      directory({ persistentVolumeReclaimPolicy: policy }),
    ),
    'spec.mountOptions': [directory({ mountOptions: ['noatime'] })],
    'spec.volumeMode': [directory({ volumeMode: 'Block' })],
    'spec.volumeAttributesClassName': [directory({ volumeAttributesClassName: 'fast' })],
  },
  StorageClass: {
    parameters: storageClass({ parameters: { type: 'ssd' } }),
    mountOptions: storageClass({ mountOptions: ['noatime'] }),
    allowedTopologies: storageClass({
      allowedTopologies: [{ matchLabelExpressions: [{ key: 'zone', values: ['a'] }] }],
    }),
  },
}
