name: orders

x-app: &app
  build: app
  environment:
    PGHOST: db
    PGUSER: postgres
    PGPASSWORD: ${DB_PASSWORD}

services:
  db:
    image: postgres:17
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    volumes: [db_data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 3s, start_period: 2m}
  migrate:
    <<: *app
    command: python3 -m django migrate
    depends_on: {db: {condition: service_healthy}}
  web:
    <<: *app
    restart: unless-stopped
    command: python3 -m gunicorn --bind :8000 --workers 2 --preload "django.core.wsgi:get_wsgi_application()"
    healthcheck: {test: wget -qO- 127.0.0.1:8000/orders, interval: 3s, start_period: 2m}
    deploy: {update_config: {order: start-first}}
    depends_on: {migrate: {condition: service_completed_successfully}}
  worker:
    <<: *app
    restart: on-failure
    init: true
    command: python3 -m shop.worker
    depends_on: {migrate: {condition: service_completed_successfully}}
  proxy:
    image: nginx:1
    restart: unless-stopped
    ports: ["8080:80"]
    volumes: [./nginx.conf:/etc/nginx/nginx.conf:ro]
    depends_on: {web: {condition: service_healthy}}

volumes:
  db_data:
