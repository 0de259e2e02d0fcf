export { createCronJobs } from '../workloads/cron-job/index.ts'
