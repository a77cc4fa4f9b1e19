declare module "*.html"
