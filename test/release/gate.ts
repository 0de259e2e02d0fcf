/**
 * The fault and VM tests in the release gate, by subject. All others run nightly, including a new file until it is
 * listed here, so that the gate stays within 150 minutes on two cores. The extended tests, which are all in the gate,
 * cover the remaining subjects, such as the rotation of the CA.
 */
const GATE_FILES: Readonly<Record<string, readonly string[]>> = {
  installation: ['faults/machine-add/three-servers', 'faults/bootstrap/peers', 'faults/node-versions/package'],
  'the upgrade from the last release': ['faults/package-upgrade/tenant-fleet'],
  'OS updates': ['vm/page-bios', 'vm/update'],
  'the Kubernetes API': ['faults/api/kubernetes-parity', 'faults/admission/helm', 'faults/aggregation/kube-apiserver'],
  'the store': ['faults/store-failing-disk', 'faults/aging/defragmentation'],
  'backups of the store': ['faults/recovery/three-servers', 'faults/data/restored-server'],
  'backups of volumes': [
    'faults/backups/freeze',
    'faults/backups/locks',
    'faults/backups/replaced-data',
    'faults/data/restores',
  ],
  'copies and moves of data': [
    'faults/data/copies/operations',
    'faults/data/deletions',
    'faults/data/unit-state',
    'faults/volume-move',
  ],
  workloads: ['faults/workloads/unit-restart'],
  Compose: ['faults/compose/lifecycle', 'faults/compose/container-files'],
  images: ['faults/loaded-images'],
  'the pod network': ['faults/wireguard', 'faults/traffic/cut-off-machine'],
  'traffic from outside': ['faults/failover/floating-address'],
  'power cuts and bad disks': ['faults/power/etcd'],
  monitoring: ['faults/monitoring/prometheus'],
  guides: ['faults/guides/web-application', 'faults/guides/troubleshooting'],
}

/** The directories of fault tests that have no file above, with the step of the gate that covers their subject. */
export const COVERED_ELSEWHERE: Readonly<Record<string, string>> = {
  'test/faults/availability': 'soak-operations',
  'test/faults/coreos': 'test/lab/fleet-engine.test.ts',
  'test/faults/diagnosis': 'soak-operations',
  'test/faults/history': 'test/integration/store/timeline-servers.test.ts',
  'test/faults/ingress': 'test/faults/guides/web-application.test.ts',
  'test/faults/os': 'test/vm/page-bios.test.ts',
  'test/faults/small-hosts': 'test/lab/confinement.test.ts',
  'test/faults/updates': 'test/vm/update.test.ts',
}

export const GATE_PATHS: readonly string[] = Object.values(GATE_FILES)
  .flat()
  .map((name) => `test/${name}.test.ts`)
