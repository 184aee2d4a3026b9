/* A PKCS#11 module that passes calls to SoftHSM, and fails as the file $FAULT_FILE says. */
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

typedef unsigned long number;
typedef number crypt_function(number, unsigned char *, number, unsigned char *, number *);

/* Positions in CK_FUNCTION_LIST of PKCS#11 2.40. */
enum { OPEN_SESSION = 12, SET_PIN = 11, LOGIN = 18, ENCRYPT = 30, DECRYPT = 34, FUNCTIONS = 68 };
static struct list { unsigned char version[2]; void *at[FUNCTIONS]; } own, *real;

static int is_fault(const char *name) {
    char text[32] = "";
    FILE *file = fopen(getenv("FAULT_FILE"), "r");
    if (!file) return 0;
    int is_same = fgets(text, sizeof text, file) && strcmp(text, name) == 0;
    fclose(file);
    return is_same;
}

static number open_session(number slot, number flags, void *data, void *notify, number *session) {
    if (is_fault("no sessions")) return 0xB1;
    return ((typeof(open_session) *)real->at[OPEN_SESSION])(slot, flags, data, notify, session);
}

static number log_in(number session, number user, char *pin, number length) {
    if (is_fault("locked")) return 0xA4;
    if (is_fault("logged in")) return 0x100;
    if (is_fault("invalid PIN")) return 0xA2;
    if (is_fault("no user")) return 0x102;
    return ((typeof(log_in) *)real->at[LOGIN])(session, user, pin, length);
}

/* True in the first process that asks. */
static int is_first(void) {
    static int has_won;
    char link_name[4096];
    snprintf(link_name, sizeof link_name, "%s.first", getenv("FAULT_FILE"));
    return has_won = has_won || symlink("taken", link_name) == 0;
}

static number set_pin(number session, char *old, number old_length, char *new, number length) {
    if (is_fault("b refuses the PIN") && !is_first()) return 0xA1;
    number result = ((typeof(set_pin) *)real->at[SET_PIN])(session, old, old_length, new, length);
    if (is_fault("crash")) abort();
    return is_fault("fails after the change") ? 0x5 : result;
}

static number spoil(number result, unsigned char *output, number *length) {
    if (is_fault("crash")) abort();
    if (is_fault("hang")) for (;;) pause();
    if (is_fault("huge")) *length = -1;
    if (is_fault("noise") && write(0, "not a reply", 11) < 0) abort();
    if (output && is_fault("garbage")) output[0] ^= 1;
    if (output && is_fault("short")) *length -= 1;
    return result;
}

static number seal(number session, unsigned char *in, number n, unsigned char *out, number *length) {
    return spoil(((crypt_function *)real->at[ENCRYPT])(session, in, n, out, length), out, length);
}

static number open_(number session, unsigned char *in, number n, unsigned char *out, number *length) {
    return spoil(((crypt_function *)real->at[DECRYPT])(session, in, n, out, length), out, length);
}

number C_GetFunctionList(struct list **list) {
    void *module = dlopen(REAL_MODULE, RTLD_NOW);
    ((typeof(C_GetFunctionList) *)dlsym(module, "C_GetFunctionList"))(&real);
    own = *real;
    own.at[OPEN_SESSION] = open_session;
    own.at[SET_PIN] = set_pin;
    own.at[LOGIN] = log_in;
    own.at[ENCRYPT] = seal;
    own.at[DECRYPT] = open_;
    *list = &own;
    return 0;
}
