export { createReplicaSets } from '../workloads/replica-set/index.ts'
