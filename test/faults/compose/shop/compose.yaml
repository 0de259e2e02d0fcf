services:
  web:
    build: ./web
    restart: unless-stopped
    ports: ["8080:8080"]
    environment:
      DB_HOST: db
      DB_PASSWORD: ${DB_PASSWORD:?}
    volumes: ["uploads:/srv/uploads"]
    depends_on:
      db: {condition: service_healthy}
  db:
    image: shop-mariadb:10.11
    restart: unless-stopped
    environment:
      DB_PASSWORD: ${DB_PASSWORD:?}
    volumes: ["db_data:/var/lib/mysql"]
    healthcheck:
      test: mariadb -h 127.0.0.1 -u wordpress -p"$$DB_PASSWORD" -e 'SELECT 1' wordpress
      interval: 2s
      retries: 60
volumes:
  db_data:
  uploads:
