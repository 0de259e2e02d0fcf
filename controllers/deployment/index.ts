export { createDeployments } from '../workloads/deployment/index.ts'
