export { createStatefulSets } from '../workloads/stateful-set/index.ts'
