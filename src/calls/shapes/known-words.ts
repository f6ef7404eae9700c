/**
 * Names are often joined from these words, as in `nextcloud` or `xmlrpc`, and their letters alone would make them look
 * random. A word needs no plural here. Add the words of a common name that the masking hides.
 */
export const KNOWN_WORDS: ReadonlySet<string> = new Set(
  `able about above absent accept access account ack acl acme action active activity actuator ad add added address
  admin after again age agent agree ahead ai ajax album alert alias all allow alone also always amazon among amqp amt
  an analytics analyze and anmelden answer anti any apart api app appear append apply approve apt archive are area arr
  arrive article as ask asked asking asp aspx asset assign at atlassian attach audio audit auth author auto avatar avg
  await away aws azure back backup bad badge bag balance bank banner bar base based basic basket batch bearer become
  been before begin begun behind being belong below bench beside best beyond bid big bill bin bind bit biz black blob
  block blog board body book bookmark boot booted bot both bound box brand bridge bring broken browse bucket budget
  bug build built bulk bundle burn busy but buy buzz by byte cache calc calendar call called caller came campaign can
  canary cancel cannot captcha car card carrinho carry cart case cash cast cat catalog category cause caused cd cdn
  cfg cgi chain change channel chart chat check child chimp choice choose chosen chunk ci city claim class clean clear
  click client clip cloak clock close closed cloud club cluster cmd cms cnt code coin col color column come comma
  comment common company compare config confirm connect contact content cook copied copies copy cordon core cost could
  count country coupon course cover cpu crash create credit crm cron cross crud csrf css csv ctx curl current custom
  cut cycle daemon daily damage dash data date dav day db de dead deal debug decide default delay delete delta demand
  demo depend deploy desk detach detail dev device dict did dies diff differ digest digits direct discord dish disk
  django dns do doc doctor does dog domain done double down draft drain draw drive driver drop drupal dry duck dump
  during duty each early easy echo edge edit effect egress either else email embed empty en enable end ended engine
  enough enqueue entry env equal err error es etc etcd eu even event ever every exact exam except exec exist exit
  exited expire export ext extra face fail failed false faq far fast faster fault favicon favorite favourite feature
  fee feed fetch few fewer fibonacci field file fill filled film filter fin find finish fire firebase first fits five
  fix fixed fixes fizz flag flaky flare flash flask flight flood flow flush flux fly fmt folder follow font foo food
  foot for force forced forecast forget fork form format forum forward found four fr frame free freeze fresh friend
  from front frozen ftp full fun fund future fuzz gallery game gap gate gateway gauge gcp gem geo get ghost gift git
  github gitlab give given go goal goes gone good google got gps gpt gql grace graph graphiql graphql grep grid group
  grow grpc guard guess guest guide gz had half halted hand hang hard has hash have head header health healthz heap
  heart heavy held hello help her here heroku hex hidden hide high hint history hit hmr hold holder hole home hook
  host hot hotel hour house how htm html http hub human ico icon id idle idp idx if ignore image img import in inbox
  index info inline input inside insight install int into invite invoice io ip ipv is issue it item its itself jail
  jelly job join joined joomla journal jpeg jpg js json jsp judged jump just jwks jwt kafka keep kept kernel key kick
  kill killed kind kit know known konto korb kunde kv lab label lacks lang laptop laravel large larger last late later
  latest launch layers lazy ldap lead leader leak learn lease least leave left legacy legal length less lesson let
  level lib lie life light like likely limit line link list listen little live livez llm load local lock log logged
  login logo logout long longer look loop lose loss losses lost low lower made mail mailer main make manage many map
  maria mariadb mark market master match max may maybe me mean media meet member memory menu merge merged met meta
  method metric mfa mgmt micro min mine minor minute missed misses mix mobile mock mode model moment money mongo
  mongodb monitor month more most mount move moved movie mqtt msg much multi music must my mysql nail name named nav
  need needed net never new newer newest next nginx night no nobody node none nor not note notice notify now npm null
  num number nuxt oauth obj object of off offer office offset often oidc ok old older oldest on once one only open
  opened ops opt option or order org origin os otel other otp out outage output over own owner pack packet page paging
  paid panel panic paper parent park parse part pass passed passes paste patch path pause paused pay paypal pb pdf
  pedido peer people per period person pet pg phase phone photo php pick ping pipe pixel pkg place plain plan play
  plugin plus png pod point policy poll pong pool pop port pos post postgres power pre prefer prefix press preview
  price print privacy pro probe prod prodotti product profile project promo proxy prune pruned pub public pull pulled
  purge push put py qr qty query queue quick quiet quiz quorum quota quote rabbit race raft rails raise ran random
  range rank rate ratio raw ray reach read reader ready readyz real reaps reason recipe record redirect redis ref
  refund refuse regex region rel relay release relic remote remove rename render renew rent repair repeat reply repo
  report req res reset rest result resume retry return review revoke reward right ring robot role roll rolled room
  root round route router row rpc rsc rss ruby rule run safe sale same saml sample save saved say scale scan schema
  scheme scim scope score scrape screen script scrub sdk sealed search seat second secret secure see seed seen select
  self sell send sender sent seo serial series serve served server session set setup seven shape share shared she
  sheet shell shift ship shop shopify short shot should show shown shut side sign signal signed silent simple since
  single site six size skill skip sku slack sleep slide slot slow slower slug small smart smoke sms smtp snap snippet
  social sock socket soft some song soon sort sound source space spam span spec speed spent spin split spool sport
  spot spread sql sqlite src srv ssh ssl sso stable stack staff stage stand star start stat state static status stay
  step sticky still stock stolen stop storage store stored story str stream stress string strip stripe student study
  style sub submit such suche suggest sum summary supabase super supply support surge survey svc svg swagger swap
  switch sync synced sys system tab table tag tail take taken talk tar target task tax taxonomy tbl tcp team tech tell
  temp tempo ten tenant term test tested text than that the their them theme then there these they thief thing third
  this those thread three throw thumb ticket tier tile time timed tiny tip title tls tmp to todo toggle token too took
  tool top topic total totp touch tour trace traced tracer track trade train trash travel tree trend trial tried tries
  trigger trip true trust try tunnel turn tweet twice twilio two txn txt type ui under undo unique unit unless unlock
  until up update upgrade upload uri url us usage use used user usr usual usuario utf uuid valid value var vault
  vendor verb verify version video view viewer visit vite vm voice volume vote voucher vpn wait waited walk wall
  wallet warden ware waren warm warn was watch way wc weather web webpack week weekly welcome well were what when
  where which while white who whole whom whose why widget wiki wild win window wire wish with within word work worker
  workflow world worse would wp wrap write writer wrong ws www xhr xml yaml year yes yet you your youtube zendesk zero
  zip zone zoom`.split(/\s+/),
);
