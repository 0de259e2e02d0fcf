export { createDaemonSets } from '../workloads/daemon-set/index.ts'
