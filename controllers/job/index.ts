export { createJobs } from '../workloads/job/index.ts'
