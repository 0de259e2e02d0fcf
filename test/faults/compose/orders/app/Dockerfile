FROM debian-django
ENV DJANGO_SETTINGS_MODULE=shop.settings
WORKDIR /app
RUN python3 -c 'import django.core.wsgi, django.core.management.commands.migrate, gunicorn.app.wsgiapp, psycopg2'
COPY . .
